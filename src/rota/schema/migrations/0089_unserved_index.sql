-- Finds the sessions that no runner took.

CREATE INDEX runner_jobs_unserved ON :"schema".runner_jobs (unserved_at) WHERE unserved_at IS NOT NULL;
