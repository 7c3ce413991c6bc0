-- Checks whether a job exists, with the privileges of a role that only enqueues. It runs on any driver's connection.
-- Parameters: $1 id text.
-- Rows: one, if the job is open or has ended.
-- Locks: none.
-- Index: open_jobs_pkey and ended_jobs_pkey.
SELECT true AS found WHERE :"schema".job_exists(CAST(CAST($1 AS text) AS uuid))
