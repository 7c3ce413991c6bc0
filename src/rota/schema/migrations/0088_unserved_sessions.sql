-- Records which jobs of workers still need a runner.
-- oldest program: 74

ALTER TABLE :"schema".runner_jobs ADD COLUMN counts_backlog boolean, ADD COLUMN unserved_at timestamptz;
