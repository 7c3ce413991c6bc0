-- Counts the jobs that wait in their worker for a slot. A standby cannot run it, because servers is unlogged.
-- Parameters: $1 scopes to add up text[] ('all', 'none', or '=' and a tenant).
-- Rows: kind, jobs bigint.
-- Locks: none.
-- Index: open_jobs_lease. It reads all leased rows.
SELECT o.kind, count(*) AS jobs FROM :"schema".open_jobs AS o
WHERE o.state = 'leased' AND o.id IN (:prefetched_jobs)
  AND ('all' = ANY ($1::text[]) OR coalesce('=' || o.tenant, 'none') = ANY ($1))
GROUP BY o.kind
