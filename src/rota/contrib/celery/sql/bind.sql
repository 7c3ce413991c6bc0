-- Stores bindings, or renews those of temporary queues. Zero seconds end them.
-- Parameters: per binding $1 exchanges text[], $2 routing keys text[], $3 queues text[] and $4 exchange types text[].
--   Then $5 holder text (empty: they are permanent) and $6 seconds until they expire float8 (null: never).
-- Rows: none.
-- Locks: the rows, in the order given.
-- Index: celery_bindings_pkey.
INSERT INTO :"schema".celery_bindings AS b (exchange, routing_key, queue, exchange_type, holder, expires_at)
SELECT *, $5::text, now() + make_interval(secs => $6::float8)
FROM unnest($1::text[], $2::text[], $3::text[], $4::text[])
ON CONFLICT (exchange, routing_key, queue, holder)
DO UPDATE SET exchange_type = excluded.exchange_type, expires_at = excluded.expires_at
WHERE (b.exchange_type, b.expires_at) IS DISTINCT FROM (excluded.exchange_type, excluded.expires_at)
