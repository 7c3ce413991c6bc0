-- Stores a copy of each message for every subscription that matches it, and wakes the workers among them.
-- Parameters: per message $1 exchanges text[] (null: the routing key is the address), $2 routing keys text[] and
--   $3 envelopes text[]. Then the notification's $4 channel text and $5 payload text.
-- Rows: node, queues and is_worker of each such subscription that has a node.
-- Locks: none.
-- Index: none; there are few subscriptions.
WITH routed AS MATERIALIZED (
    SELECT coalesce(s.address, m.key) AS address, m.envelope, m.number, s.node, s.queues, s.holders
    FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS m(exchange, key, envelope, number)
    LEFT JOIN :"schema".celery_subscriptions AS s ON s.exchange = m.exchange AND m.key ~ s.pattern AND s.expires_at > now()
    WHERE m.exchange IS NULL OR s.address IS NOT NULL
), stored AS (
    INSERT INTO :"schema".celery_messages (address, envelope) SELECT address, envelope FROM routed ORDER BY number
)
SELECT node, queues, holders IS NOT NULL AS is_worker, pg_notify($4::text, $5::text)
FROM routed WHERE node IS NOT NULL ORDER BY node
