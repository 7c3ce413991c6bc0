-- Lists the hosts with a live rota worker that has Celery's built-in tasks.
-- Parameters: $1 seconds since its last registration float8.
-- Rows: host, kinds, queues.
-- Locks: none.
-- Index: none; the table is small.
SELECT s.host, array_agg(DISTINCT kind) AS kinds, string_to_array(string_agg(DISTINCT s.role, ', '), ', ') AS queues
FROM :"schema".servers AS s CROSS JOIN jsonb_object_keys(s.kinds) AS kind
WHERE s.seen_at > now() - make_interval(secs => $1::float8) AND s.declared -> 'celery.chord_unlock' IS NOT NULL
  AND NOT EXISTS (SELECT FROM :"schema".celery_subscriptions AS c WHERE s.holder = ANY (c.holders))
GROUP BY s.host ORDER BY s.host
