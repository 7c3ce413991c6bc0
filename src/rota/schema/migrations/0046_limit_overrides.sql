-- Lets operators replace the concurrency limits and the rate of a kind while its workers run.

CREATE TABLE :"schema".limit_overrides (
    kind text PRIMARY KEY,
    worker_limit integer CHECK (worker_limit BETWEEN 1 AND 100000),
    fleet_limit integer CHECK (fleet_limit BETWEEN 1 AND 100000),
    rate_count integer CHECK (rate_count BETWEEN 1 AND 1000000),
    rate_s double precision CHECK (rate_s BETWEEN 1 AND 86400),
    set_by text NOT NULL,
    set_at timestamptz NOT NULL DEFAULT now(),
    CHECK ((rate_count IS NULL) = (rate_s IS NULL))
);
