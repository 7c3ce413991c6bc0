-- Counts jobs by kind and state by reading all of them, for a role that may not read the summaries.
-- Parameters: $1 include ended jobs boolean, $2 tenant text (selects its jobs and those without a tenant; null: all),
--   $3 limit integer, $4 now timestamptz or null.
-- Rows, largest count first: kind, state, count, due (queued and due), oldest_due_s float8 (null: none is due), overdue
--   (leased with an expired lease), retrying, suspended, waiting_for_key.
-- Locks: none.
-- Index: none; this scans the tables, so frequent callers should cache the result.
WITH clock AS MATERIALIZED (
    SELECT coalesce($4::timestamptz, now()) AS now
)
SELECT g.kind, 'queued' AS state, sum(g.jobs)::bigint AS count, sum(g.due)::bigint AS due,
       :age_s(clock.now, min(g.oldest_due_at)) AS oldest_due_s, 0::bigint AS overdue, sum(g.retrying)::bigint AS retrying,
       sum(g.suspended)::bigint AS suspended, sum(g.keyed)::bigint AS waiting_for_key
FROM :"schema".queued_groups(coalesce($4::timestamptz, now())) AS g CROSS JOIN clock
WHERE $2::text IS NULL OR g.tenant IS NULL OR g.tenant = $2
GROUP BY g.kind, clock.now
UNION ALL
SELECT o.kind, 'leased', count(*), 0, NULL, count(*) FILTER (WHERE o.lease_until < clock.now), 0, 0, 0
FROM :"schema".open_jobs AS o CROSS JOIN clock
WHERE o.state = 'leased' AND ($2::text IS NULL OR o.tenant IS NULL OR o.tenant = $2)
GROUP BY o.kind
UNION ALL
SELECT e.kind, e.state, count(*), 0, NULL, 0, 0, 0, 0
FROM :"schema".ended_jobs AS e
WHERE $1::boolean AND ($2::text IS NULL OR e.tenant IS NULL OR e.tenant = $2)
GROUP BY e.kind, e.state
ORDER BY count DESC, kind, state
LIMIT $3
