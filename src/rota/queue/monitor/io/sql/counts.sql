-- Counts jobs by kind and state in one snapshot, taking the older ended jobs from the rollup.
-- Parameters: $1 scopes to add up text[] ('all', 'none', or '=' and a tenant), $2 include queued jobs boolean,
--   $3 include ended jobs boolean, $4 now timestamptz or null.
-- Rows: kind, state, count, due (queued and due), oldest_due_s float8 (null: none is due), overdue (leased with an
--   expired lease), retrying, suspended, waiting_for_key.
-- Locks: none.
-- Index: open_jobs_lease, ended_counts_pkey, ended_jobs_age. With $2, it reads every queued job.
WITH clock AS MATERIALIZED (
    SELECT coalesce($4::timestamptz, now()) AS now, 'all' = ANY ($1::text[]) AS everything,
           coalesce((SELECT r.counted_before FROM :"schema".rollup AS r WHERE r.only_row), '-infinity') AS counted_before
), uncounted AS NOT MATERIALIZED (
    SELECT c.kind, c.state, c.tenant, c.jobs FROM :"schema".ended_changes AS c
    WHERE c.finished_at < (SELECT clock.counted_before FROM clock)
    UNION ALL
    SELECT e.kind, e.state, e.tenant, 1 FROM :"schema".ended_jobs AS e
    WHERE e.finished_at >= (SELECT clock.counted_before FROM clock)
)
SELECT g.kind, 'queued' AS state, sum(g.jobs)::bigint AS count, sum(g.due)::bigint AS due,
       :age_s(clock.now, min(g.oldest_due_at)) AS oldest_due_s, 0::bigint AS overdue, sum(g.retrying)::bigint AS retrying,
       sum(g.suspended)::bigint AS suspended, sum(g.keyed)::bigint AS waiting_for_key
FROM :"schema".queued_groups(coalesce($4::timestamptz, now())) AS g CROSS JOIN clock
WHERE $2::boolean AND (clock.everything OR coalesce('=' || g.tenant, 'none') = ANY ($1))
GROUP BY g.kind, clock.now
UNION ALL
SELECT o.kind, 'leased', count(*), 0, NULL, count(*) FILTER (WHERE o.lease_until < clock.now), 0, 0, 0
FROM :"schema".open_jobs AS o CROSS JOIN clock
WHERE o.state = 'leased' AND (clock.everything OR coalesce('=' || o.tenant, 'none') = ANY ($1))
GROUP BY o.kind
UNION ALL
SELECT part.kind, part.state, sum(part.jobs)::bigint, 0, NULL, 0, 0, 0, 0
FROM (
    SELECT n.kind, n.state, n.jobs FROM :"schema".ended_counts AS n
    WHERE n.scope = ANY ($1) AND (SELECT clock.counted_before > '-infinity' FROM clock)
    UNION ALL
    SELECT u.kind, u.state, u.jobs FROM uncounted AS u
    WHERE (SELECT clock.everything FROM clock) OR coalesce('=' || u.tenant, 'none') = ANY ($1)
) AS part
WHERE $3::boolean
GROUP BY part.kind, part.state
HAVING sum(part.jobs) > 0
