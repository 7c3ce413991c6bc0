-- Returns the targets whose backoff a burst does not wait for: a later one than their first few, or a long one.
-- Parameters: $1 the most backoffs integer, $2 the longest wait since the first failure in seconds float8.
-- Rows: target text, as in a job's payload.
-- Locks: none.
-- Index: none; this scans webhook_targets.
SELECT t.id::text AS target FROM :"schema".webhook_targets AS t
WHERE t.disabled_at IS NULL AND t.backoff_until > now()
  AND (t.backoffs > $1::integer OR t.backoff_until > coalesce(t.failing_since, now()) + make_interval(secs => $2))
