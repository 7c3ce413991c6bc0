-- Adds the run times of done jobs to the charts.

ALTER TABLE :"schema".ended_changes ADD COLUMN run_s double precision;
ALTER TABLE :"schema".ended_series
    ADD COLUMN timed bigint NOT NULL DEFAULT 0,
    ADD COLUMN run_s double precision NOT NULL DEFAULT 0;

-- The table came with migration 90, where an earlier release may have stopped.
GRANT SELECT ON :"schema".celery_bindings TO PUBLIC;
