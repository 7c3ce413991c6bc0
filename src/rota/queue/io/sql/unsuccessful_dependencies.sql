-- Returns the jobs that these jobs have waited for or spawned, and that did not succeed.
-- Parameters: $1 ids text[] (uuids).
-- Rows: job_id, awaited_id.
-- Locks: none.
-- Index: dependencies_pkey.
SELECT d.job_id, d.awaited_id FROM :"schema".dependencies AS d
WHERE d.job_id = ANY (CAST(CAST($1 AS text[]) AS uuid[])) AND d.state <> 'done'
