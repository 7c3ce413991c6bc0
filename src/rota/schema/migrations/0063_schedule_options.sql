-- Gives stored schedules the options of an enqueue.

ALTER TABLE :"schema".schedules
    ADD COLUMN order_key text,
    ADD COLUMN limit_key text,
    ADD COLUMN key_concurrency integer,
    ADD COLUMN key_rate_count integer,
    ADD COLUMN key_rate_s double precision,
    ADD COLUMN replaced_timings jsonb NOT NULL DEFAULT '[]',
    ADD COLUMN manual_run_at timestamptz;
