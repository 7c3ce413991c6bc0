-- Lists the jobs that the rota workers of a host are running.
-- Parameters: $1 host text.
-- Rows: task_id, kind, args, kwargs, queue, priority, started_at, acknowledged.
-- Locks: none.
-- Index: open_jobs_lease.
SELECT o.execution_id AS task_id, o.kind, coalesce(o.payload -> 'args', '[]') AS args,
       coalesce(o.payload -> 'kwargs', '{}') AS kwargs, o.queue, o.priority, o.started_at,
       o.once_epoch IS NOT NULL AS acknowledged
FROM :"schema".open_jobs AS o JOIN :"schema".servers AS s ON s.holder = o.leased_by
WHERE o.state = 'leased' AND o.started_at IS NOT NULL AND o.execution_id IS NOT NULL AND s.host = $1::text
  AND NOT EXISTS (SELECT FROM :"schema".celery_subscriptions AS c WHERE s.holder = ANY (c.holders))
ORDER BY o.started_at
