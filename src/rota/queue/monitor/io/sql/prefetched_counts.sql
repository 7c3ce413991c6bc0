-- Counts the jobs that wait in their worker for a slot. A standby cannot run it, because servers is unlogged.
-- Parameters: $1 scopes to add up text[] ('all', 'none', or '=' and a tenant).
-- Rows: kind, jobs bigint.
-- Locks: none.
-- Index: open_jobs_lease. It reads all leased rows.
SELECT p.kind, count(*) AS jobs FROM (:prefetched_jobs) AS p
WHERE 'all' = ANY ($1::text[]) OR coalesce('=' || p.tenant, 'none') = ANY ($1)
GROUP BY p.kind
