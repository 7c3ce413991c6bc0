-- Finds the jobs that hold the key for which a job is parked.
-- Parameters: $1 type text (order or limit), $2 key text.
-- Rows, at most five of each sort: id, state (queued or leased, or the reason of a row of key_holds), until timestamptz
--   (null for an open or a failed job), may_retry boolean (of a failed job).
-- Locks: none.
-- Index: key_holds_key, open_jobs_order_key, open_jobs_limit_key.
(SELECT h.job_id AS id, h.reason AS state, nullif(h.until, 'infinity') AS until, :may_retry(h.job_id) AS may_retry
 FROM :"schema".key_holds AS h
 WHERE h.key = $2 AND h.type = $1 AND h.reason IS NOT NULL ORDER BY h.reason, h.until LIMIT 5)
UNION ALL
(SELECT o.id, o.state, NULL, false FROM :"schema".open_jobs AS o
 WHERE $1 = 'order' AND o.order_key = $2 ORDER BY o.has_turn, o.id LIMIT 1)
UNION ALL
(SELECT o.id, o.state, NULL, false FROM :"schema".open_jobs AS o
 WHERE $1 = 'limit' AND o.limit_key = $2 AND o.key_stage = 'admitted' LIMIT 5)
