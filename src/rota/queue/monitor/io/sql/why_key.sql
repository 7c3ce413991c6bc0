-- Finds what holds a key.
-- Parameters: $1 type text (order or limit), $2 key text, $3 the starts that its rate allows integer or null, $4 now
--   timestamptz, $5 its concurrency integer or null.
-- Rows, at most five of each sort: id (null for the rate), state (queued or leased, rate, ahead for a parked job with a
--   lower limit, or the reason of a row of key_holds), until timestamptz or null, may_retry boolean (of a failed job).
-- Locks: none.
-- Index: key_holds_key, open_jobs_order_key, open_jobs_limit_key.
WITH held AS MATERIALIZED (
    SELECT h.job_id AS id, h.reason AS state, nullif(h.until, 'infinity') AS until, :may_retry(h.job_id) AS may_retry
    FROM unnest('{failed,backoff,stopping}'::text[]) AS given(reason) CROSS JOIN LATERAL (
        SELECT h.* FROM :"schema".key_holds AS h
        WHERE h.key = $2 AND h.type = $1 AND h.reason = given.reason AND h.until > $4::timestamptz
        ORDER BY h.until DESC LIMIT 5
    ) AS h
)
SELECT * FROM held
UNION ALL
(SELECT NULL, 'rate', start.until, false FROM (
     SELECT h.until, sum(coalesce(h.starts, 1)) OVER (ORDER BY h.until DESC) AS starts FROM :"schema".key_holds AS h
     WHERE $3::integer IS NOT NULL AND h.key = $2 AND h.type = $1 AND h.reason = 'started' AND h.until > $4
 ) AS start WHERE start.starts >= $3 ORDER BY start.until DESC LIMIT 1)
UNION ALL
SELECT first.id, 'ahead', NULL, false FROM (:first_parked($2, $4)) AS first
WHERE $1 = 'limit' AND (first.key_concurrency < coalesce($5::integer, 2147483647)
                        OR first.key_rate_count < coalesce($3, 2147483647))
UNION ALL
(SELECT o.id, o.state, NULL, false FROM :"schema".open_jobs AS o
 WHERE $1 = 'order' AND o.order_key = $2 AND NOT EXISTS (SELECT FROM held) AND o.has_turn IS NOT FALSE
 ORDER BY o.has_turn, o.id LIMIT 1)
UNION ALL
(SELECT o.id, o.state, NULL, false FROM :"schema".open_jobs AS o
 WHERE $1 = 'limit' AND o.limit_key = $2 AND o.key_stage = 'admitted' LIMIT 5)
