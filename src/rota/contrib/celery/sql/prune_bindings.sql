-- Deletes the bindings that expired a minute ago. In that time, a worker has given back its prefetched tasks.
-- Parameters: none.
-- Rows: each broadcast queue that has lost its last binding.
-- Locks: the rows.
-- Index: none; the table is small.
WITH expired AS (
    DELETE FROM :"schema".celery_bindings WHERE expires_at < now() - interval '1 minute' RETURNING queue, exchange_type
)
SELECT queue FROM expired WHERE exchange_type = 'fanout'
EXCEPT
SELECT b.queue FROM :"schema".celery_bindings AS b WHERE coalesce(b.expires_at >= now() - interval '1 minute', true)
