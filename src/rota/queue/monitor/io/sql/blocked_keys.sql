-- Finds the order keys whose jobs wait behind a failed one, oldest failure first.
-- Parameters: $1 most keys integer, $2 most jobs to count for each integer.
-- Rows: key, job_id (the failed job), waiting bigint, total bigint (all such keys), may_retry boolean.
-- Locks: none.
-- Index: key_holds_pkey, open_jobs_order_key.
SELECT blocked.key, blocked.job_id, blocked.total, :may_retry(blocked.job_id) AS may_retry,
       (SELECT count(*) FROM (SELECT FROM :"schema".open_jobs AS o WHERE o.order_key = blocked.key
                              ORDER BY o.has_turn, o.id LIMIT $2) AS jobs) AS waiting
FROM (SELECT h.key, h.job_id, count(*) OVER () AS total FROM :"schema".key_holds AS h
      WHERE h.until = 'infinity' AND (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.order_key = h.key
                                      ORDER BY o.has_turn, o.id LIMIT 1) IS NOT NULL
      ORDER BY h.id LIMIT $1) AS blocked
