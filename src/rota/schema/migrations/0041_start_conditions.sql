-- Stores a job's queue, deadline, order key and limit key.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN queue text,
    ADD COLUMN order_key text COLLATE "C",
    ADD COLUMN limit_key text COLLATE "C",
    ADD COLUMN key_concurrency integer,
    ADD COLUMN key_rate_count integer,
    ADD COLUMN key_rate_s double precision,
    ADD COLUMN expires_at timestamptz,
    ADD COLUMN key_stage text,
    ADD COLUMN parked_at timestamptz,
    ADD COLUMN has_turn boolean;
ALTER TABLE :"schema".ended_jobs
    ADD COLUMN queue text,
    ADD COLUMN order_key text COLLATE "C",
    ADD COLUMN limit_key text COLLATE "C",
    ADD COLUMN key_concurrency integer,
    ADD COLUMN key_rate_count integer,
    ADD COLUMN key_rate_s double precision;
ALTER TABLE :"schema".batches
    ADD COLUMN then_conditions jsonb;

CREATE TABLE :"schema".key_holds (
    id bigint GENERATED ALWAYS AS IDENTITY,
    until timestamptz NOT NULL,
    type text NOT NULL,
    key text COLLATE "C",
    reason text,
    job_id uuid,
    PRIMARY KEY (until, id)
) WITH (autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_cost_delay = 0);
