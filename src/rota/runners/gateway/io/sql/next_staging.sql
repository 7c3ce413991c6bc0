-- Allocates numbers for a job's staging keys. They are unique across all epochs and sessions of the job.
-- Parameters: $1 job id uuid, $2 count bigint.
-- Rows: first (the lowest allocated number); none if the job does not exist.
-- Locks: the row.
-- Index: runner_jobs_pkey.
UPDATE :"schema".runner_jobs AS r SET staging_next = r.staging_next + $2 WHERE r.job_id = $1
RETURNING r.staging_next - $2 AS first
