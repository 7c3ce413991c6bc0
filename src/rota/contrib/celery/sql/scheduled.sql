-- Lists the jobs of Celery's tasks that are not due yet.
-- Parameters: $1 queues text[], $2 Celery IDs text[] (null: all).
-- Rows: as in active.sql, and run_after.
-- Locks: none.
-- Index: open_jobs_queue.
SELECT o.execution_id AS task_id, o.kind, coalesce(o.payload -> 'args', '[]') AS args,
       coalesce(o.payload -> 'kwargs', '{}') AS kwargs, o.queue, o.priority, NULL AS started_at, false AS acknowledged,
       o.run_after
FROM :"schema".open_jobs AS o
WHERE o.queue = ANY ($1::text[]) AND o.state = 'queued' AND o.run_after > now() AND o.execution_id IS NOT NULL
  AND ($2::text[] IS NULL OR o.execution_id = ANY ($2))
ORDER BY o.run_after
