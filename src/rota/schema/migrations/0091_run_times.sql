-- Adds the run times of done jobs to the charts.
-- oldest program: 74
-- routines: 2cb515aaa4

ALTER TABLE :"schema".ended_changes ADD COLUMN run_s double precision;
ALTER TABLE :"schema".ended_series
    ADD COLUMN timed bigint NOT NULL DEFAULT 0,
    ADD COLUMN run_s double precision NOT NULL DEFAULT 0;
