-- Adds jobs with any options in the caller's transaction.
-- Parameters: $1 jobs text (on each line, a new_job as JSON), $2 payloads text[] (JSON), $3 now timestamptz or null.
-- Rows: id and created for each job, in the order given.
-- Locks: the new rows; waits for uncommitted jobs with the same keys, in key order (see schema/jobs.sql). The jobs
--   of `after` are locked only while the transaction commits.
-- Index: the unique keys of open_jobs, forever_keys and throttle_keys.
SELECT job.id, job.created
FROM :"schema".add_jobs(
    ARRAY(SELECT jsonb_populate_record(CAST(NULL AS :"schema".new_job), CAST(line AS jsonb))
          FROM string_to_table(CAST($1 AS text), chr(10)) AS line),
    CAST(CAST($2 AS text[]) AS jsonb[]), CAST($3 AS timestamptz)) AS job
