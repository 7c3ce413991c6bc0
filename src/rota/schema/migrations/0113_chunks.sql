-- Stores which jobs share one call of a chunk task, and since when a job has waited for a newer worker.
-- routines: 704ed94bfd

ALTER TABLE :"schema".open_jobs
    ADD COLUMN chunk_id uuid,
    ADD COLUMN chunk_size integer,
    ADD COLUMN chunk_max integer,
    ADD COLUMN unknown_since timestamptz;

-- A replace key with cancel_running names the new job in its request.
ALTER TABLE :"schema".pending_cancels ADD COLUMN replaces boolean NOT NULL DEFAULT false;

-- Links the names of a task that has aliases.
ALTER TABLE :"schema".declared_kinds ADD COLUMN other_names text[];

-- The app that declared a task last.
ALTER TABLE :"schema".declared_kinds ADD COLUMN app jsonb;

-- A replay recognizes an enqueue whose task has been renamed or upgraded.
ALTER TABLE :"schema".recorded_calls ADD COLUMN former_digests text[], ADD COLUMN outlines text[], ADD COLUMN version text;

-- Links the schedules of a task that has aliases.
ALTER TABLE :"schema".passes ADD COLUMN renamed_to text;
