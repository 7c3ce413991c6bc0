-- Lists the bindings of an exchange that may match a routing key, and those of the sender that are marked as deleted.
-- Parameters: $1 exchange text, $2 routing key text. Per binding of the sender $3 routing keys text[], $4 queues text[].
-- Rows: exchange, routing_key, queue, exchange_type, is_permanent, is_deleted.
-- Locks: none.
-- Index: celery_bindings_current, celery_bindings_pkey.
SELECT b.exchange, b.routing_key, b.queue, b.exchange_type, b.expires_at IS NULL AS is_permanent, false AS is_deleted
FROM :"schema".celery_bindings AS b
WHERE b.exchange = $1::text AND (b.exchange_type <> 'direct' OR b.routing_key = $2::text)
  AND (b.holder <> '' OR b.expires_at IS NULL) AND coalesce(b.expires_at > now(), true)
UNION ALL
SELECT b.exchange, b.routing_key, b.queue, b.exchange_type, false, true
FROM unnest($3::text[], $4::text[]) AS own(routing_key, queue)
JOIN :"schema".celery_bindings AS b USING (routing_key, queue)
WHERE b.exchange = $1::text AND b.holder = '' AND b.expires_at IS NOT NULL
