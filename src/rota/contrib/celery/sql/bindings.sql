-- Lists the bindings of an exchange that may match a routing key.
-- Parameters: $1 exchange text, $2 routing key text.
-- Rows: exchange, routing_key, queue, exchange_type.
-- Locks: none.
-- Index: celery_bindings_pkey.
SELECT b.exchange, b.routing_key, b.queue, b.exchange_type FROM :"schema".celery_bindings AS b
WHERE b.exchange = $1::text AND (b.exchange_type <> 'direct' OR b.routing_key = $2::text)
  AND coalesce(b.expires_at > now(), true)
