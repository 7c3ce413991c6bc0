-- Stores the schedules that applications create at run time.

CREATE TABLE :"schema".schedules (
    tenant text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    kind text NOT NULL,
    payload jsonb NOT NULL,
    cron text,
    tz text,
    every_s double precision,
    priority integer NOT NULL,
    max_tries integer,
    timeout_s double precision,
    queue text,
    expires_s double precision,
    metadata jsonb NOT NULL,
    paused boolean NOT NULL,
    created_at timestamptz NOT NULL,
    timing_set_at timestamptz NOT NULL,
    due_at timestamptz,
    last_due_at timestamptz,
    last_job_id uuid,
    error text,
    retry_at timestamptz,
    PRIMARY KEY (tenant, name),
    CHECK ((cron IS NULL) <> (every_s IS NULL))
);
CREATE INDEX schedules_next ON :"schema".schedules ((coalesce(retry_at, due_at, timing_set_at))) WHERE NOT paused;

ALTER TABLE :"schema".passes
    ADD COLUMN expires_s double precision;
ALTER TABLE :"schema".servers
    ADD COLUMN pass_expiries jsonb;

-- The grant rules of migration 27 also cover the tables up to here. An earlier release may have stopped in between.
UPDATE :"schema".migrations SET grants_pending = true WHERE number = 27;
