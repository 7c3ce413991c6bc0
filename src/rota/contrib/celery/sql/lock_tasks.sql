-- Locks the open jobs of Celery's tasks.
-- Parameters: $1 Celery IDs text[].
-- Rows: id, state, execution_id, trace.
-- Locks: the rows, in id order.
-- Index: open_jobs_execution.
SELECT o.id, o.state, o.execution_id, o.trace FROM :"schema".open_jobs AS o
WHERE o.execution_id = ANY ($1::text[]) AND o.place = 'worker' ORDER BY o.id FOR UPDATE
