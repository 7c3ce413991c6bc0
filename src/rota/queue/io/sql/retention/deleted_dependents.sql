-- Returns those of these jobs that have been deleted after they had ended because of another job.
-- Parameters: $1 ids text[] (uuids).
-- Rows: job_id, kind, state.
-- Locks: none.
-- Index: deleted_dependents_job.
SELECT DISTINCT d.job_id, d.kind, d.state FROM :"schema".deleted_dependents AS d
WHERE d.job_id = ANY (CAST(CAST($1 AS text[]) AS uuid[]))
