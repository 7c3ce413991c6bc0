-- Counts the jobs whose lease ran out on their last try: only a server that takes their kind fails them.
-- Parameters: none.
-- Rows: kind, count bigint of each kind that has some.
-- Locks: none.
-- Index: open_jobs_lease.
SELECT o.kind, count(*) AS count
FROM :"schema".open_jobs AS o
WHERE o.state = 'leased' AND o.place = 'worker' AND o.lease_until < now()
  AND o.tries >= coalesce(o.max_tries, 1) AND o.cancel_asked_at IS NULL
GROUP BY o.kind
