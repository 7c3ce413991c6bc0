-- Stores which jobs share one call of a chunk task, and since when a job has waited for a newer worker.
-- routines: 7faed703b4

ALTER TABLE :"schema".open_jobs
    ADD COLUMN chunk_id uuid,
    ADD COLUMN chunk_size integer,
    ADD COLUMN chunk_max integer,
    ADD COLUMN unknown_since timestamptz;
