-- Stores the credits that a runner job reserves, and the lease of its engine.

ALTER TABLE :"schema".runner_jobs
    ADD COLUMN price            numeric,
    ADD COLUMN units            jsonb,
    ADD COLUMN ran_before       boolean NOT NULL DEFAULT false,
    ADD COLUMN engine_lease_s   integer,
    ADD COLUMN engine_until     timestamptz;
