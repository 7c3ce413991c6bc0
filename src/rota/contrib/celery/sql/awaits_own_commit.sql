-- Finds a task whose result cannot come before the caller's own transaction commits.
-- Parameters: $1 task ids text[].
-- Rows: at most one: task_id.
-- Locks: none.
-- Index: open_jobs_execution.
SELECT o.execution_id AS task_id FROM :"schema".open_jobs AS o
WHERE o.execution_id = ANY ($1::text[]) AND :"schema".is_own_write(o.xmin) LIMIT 1
