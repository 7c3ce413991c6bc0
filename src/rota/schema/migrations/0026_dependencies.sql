-- Stores the dependencies between jobs.

CREATE TABLE :"schema".dependencies (
    job_id      uuid    NOT NULL,
    awaited_id  uuid    NOT NULL,
    position    integer NOT NULL,
    cancels     boolean NOT NULL DEFAULT false,
    final       boolean NOT NULL DEFAULT false,
    type        text    NOT NULL,
    step        text    COLLATE "C" NOT NULL DEFAULT '',
    kind        text    NOT NULL,
    state       text,
    error       text,
    result      jsonb,
    CONSTRAINT dependencies_pkey PRIMARY KEY (job_id, step, position),
    CONSTRAINT dependencies_type CHECK (type IN ('after', 'spawn', 'join'))
) WITH (autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 2000);

CREATE INDEX dependencies_awaited ON :"schema".dependencies (awaited_id, job_id);
CREATE INDEX dependencies_open ON :"schema".dependencies (job_id, step, position)
    WHERE state IS NULL AND type <> 'spawn';
CREATE INDEX dependencies_cancelling ON :"schema".dependencies (job_id, position) WHERE cancels AND state <> 'done';

CREATE TABLE :"schema".dependency_changes (
    xact         xid8    NOT NULL DEFAULT pg_current_xact_id(),
    id           bigint  GENERATED ALWAYS AS IDENTITY,
    job_id       uuid    NOT NULL,
    at           timestamptz,
    is_dependent boolean NOT NULL DEFAULT false,
    CONSTRAINT dependency_changes_pkey PRIMARY KEY (xact, id)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0);

ALTER TABLE :"schema".open_jobs ADD COLUMN awaited boolean, ADD COLUMN own_run_after timestamptz;

-- The grant rules of migration 15 also cover the tables up to here. An earlier release may have stopped in between.
UPDATE :"schema".migrations SET grants_pending = true WHERE number = 15;
