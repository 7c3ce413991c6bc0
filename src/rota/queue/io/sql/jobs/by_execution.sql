-- Finds the newest worker's job with an execution ID, such as the ID that another task framework has given it.
-- Parameters: $1 execution_id text.
-- Rows: one: id, or null.
-- Locks: none.
-- Index: open_jobs_execution, ended_jobs_execution. OFFSET keeps the order of ids from choosing the primary keys.
SELECT (array_agg(j.id ORDER BY j.id DESC))[1] AS id
FROM (SELECT j.id FROM :"schema".jobs AS j WHERE j.execution_id = $1::text AND j.place = 'worker' OFFSET 0) AS j
