-- Groups the queued messages of some queues by their route, unless the queue is paused. A cast would fail on a malformed one.
-- Parameters: $1 queues text[], $2 the most IDs of one route integer.
-- Rows: queue, exchange and routing_key as JSON strings or null, ids text[] (ascending).
-- Locks: none.
-- Index: open_jobs_queue.
SELECT o.queue, r.route[1] AS exchange, r.route[2] AS routing_key, (array_agg(o.id::text ORDER BY o.id))[1:$2::integer] AS ids
FROM :"schema".open_jobs AS o
CROSS JOIN regexp_match(o.payload ->> '__sealed__',
                        '"delivery_info": \{[^{}]*?"exchange": ("(?:[^"\\]|\\.)*"), "routing_key": ("(?:[^"\\]|\\.)*")') AS r(route)
WHERE o.queue = ANY ($1::text[]) AND o.state = 'queued' AND :is_kombu_message(o)
  AND (o.queue = ANY (:paused_queues(now())::text[])) IS NOT TRUE
GROUP BY 1, 2, 3
