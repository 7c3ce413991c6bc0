-- Lists a page of the Celery tasks that wait for a run. A manual retry overrides a revocation that Rota has stored.
-- Parameters: $1 the last ID of the previous page uuid, $2 limit integer.
-- Rows: id, kind, execution_id.
-- Locks: none.
-- Index: open_jobs_pkey, celery_values_pkey.
SELECT o.id, o.kind, o.execution_id FROM :"schema".open_jobs AS o
WHERE o.id > $1::uuid AND o.place = 'worker' AND o.execution_id IS NOT NULL
  AND (o.state = 'queued' OR o.prefetch_epoch = o.lease_epoch)
  AND NOT EXISTS (SELECT FROM :"schema".celery_values AS v WHERE v.key = 'revoked:' || o.execution_id)
ORDER BY o.id LIMIT $2::integer
