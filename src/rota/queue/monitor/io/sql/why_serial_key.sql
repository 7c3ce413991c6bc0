-- Finds the job that has to end before a queued job with the same unique key may start.
-- Parameters: $1 id uuid, $2 now timestamptz.
-- Rows, at most one: id, state (queued, leased, or stopping if it has ended), unique_key text.
-- Locks: none.
-- Index: open_jobs_pkey, open_jobs_serial_key, key_holds_key.
SELECT ahead.id, coalesce((SELECT a.state FROM :"schema".open_jobs AS a WHERE a.id = ahead.id), 'stopping') AS state,
       substr(o.serial_key, strpos(o.serial_key, ':') + 1) AS unique_key
FROM :"schema".open_jobs AS o CROSS JOIN LATERAL (SELECT :job_ahead(o, $2::timestamptz) AS id OFFSET 0) AS ahead
WHERE o.id = $1::uuid AND ahead.id IS NOT NULL
