-- Lists the bindings that have not ended.
-- Parameters: none.
-- Rows: exchange, routing_key, queue, exchange_type.
-- Locks: none.
-- Index: none; the table is small.
SELECT DISTINCT b.exchange, b.routing_key, b.queue, b.exchange_type FROM :"schema".celery_bindings AS b
WHERE coalesce(b.expires_at > now(), true)
