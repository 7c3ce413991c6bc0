-- Finds the registration of a worker process, unless that has stopped polling.
-- Parameters: $1 host text, $2 pid integer.
-- Rows: one or none: draining.
-- Locks: none.
-- Index: none; the table is small.
SELECT s.draining FROM :"schema".servers AS s
WHERE s.host = $1::text AND s.pid = $2::integer AND s.seen_at > now() - interval '1 minute'
ORDER BY s.started_at DESC LIMIT 1
