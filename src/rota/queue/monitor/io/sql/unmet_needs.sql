-- Counts the queued jobs for which live workers are too old. It reads no job unless an older worker is live. Of each
-- priority it examines the first jobs, and the last ones, among which are those that are parked or set aside.
-- Parameters: $1 live_s float8, $2 the jobs to examine at each end integer, $3 the newest program that a job can need
--   integer.
-- Rows, at most 20: kind, feature, program, is_served, jobs bigint.
-- Locks: none.
-- Index: open_jobs_next, open_jobs_pkey.
SELECT n.kind, n.feature, n.program, n.is_served, count(*) AS jobs
FROM (SELECT DISTINCT jsonb_object_keys(s.kinds) AS kind FROM :"schema".servers AS s
      WHERE s.seen_at >= now() - make_interval(secs => $1) AND :program_of(s) < $3::integer) AS k
CROSS JOIN LATERAL :"schema".unmet_needs(ARRAY(
    SELECT ends.id FROM :"schema".queued_priorities(k.kind) AS level(priority) CROSS JOIN LATERAL (
        (SELECT o.id FROM :"schema".open_jobs AS o
         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.priority = level.priority
         ORDER BY o.run_after, o.id LIMIT $2::integer)
        UNION
        (SELECT o.id FROM :"schema".open_jobs AS o
         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.priority = level.priority
         ORDER BY o.run_after DESC, o.id DESC LIMIT $2::integer)
    ) AS ends
    LIMIT 10 * $2::integer)) AS n
WHERE n.too_old <> '{}'
GROUP BY 1, 2, 3, 4 ORDER BY n.is_served, jobs DESC, 1, 2 LIMIT 20
