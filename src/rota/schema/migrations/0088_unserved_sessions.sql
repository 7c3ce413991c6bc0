-- Records which jobs of workers still need a runner.

ALTER TABLE :"schema".runner_jobs ADD COLUMN counts_backlog boolean, ADD COLUMN unserved_at timestamptz;
