-- Adds, changes or renews a subscription. It writes an unchanged one only every 15 seconds.
-- Parameters: $1 address text, $2 exchange text, $3 pattern text, and of a worker $4 node text, $5 queues text[] and
--   $6 holders text[].
-- Rows: none.
-- Locks: the row.
-- Index: celery_subscriptions_pkey.
INSERT INTO :"schema".celery_subscriptions (address, exchange, pattern, node, queues, holders, expires_at)
SELECT $1::text, $2::text, $3::text, $4::text, $5::text[], $6::text[], now() + interval '60 seconds'
WHERE NOT EXISTS (SELECT FROM :"schema".celery_subscriptions AS s
                  WHERE s.address = $1 AND s.queues IS NOT DISTINCT FROM $5 AND s.expires_at > now() + interval '45 seconds')
ON CONFLICT (address) DO UPDATE SET queues = excluded.queues, holders = excluded.holders, expires_at = excluded.expires_at
