-- Returns the waits or the receives of an open job that have no value yet.
-- Parameters: $1 id uuid, $2 the steps' type text, $3 the name that comes first text, $4 limit integer, $5 how long a
--   worker counts as live, in seconds float8.
-- Rows, in the order of the steps: now, has_worker boolean, name (for a receive, its topic), step, since. A job without
--   such a step has one row, with nulls for the last three.
-- Locks: none.
-- Index: open_jobs_pkey, steps_pkey.
SELECT now() AS now, job.has_worker, wait.name, wait.step, wait.since
FROM (
    SELECT j.id, j.lease_epoch, EXISTS (
        SELECT FROM :"schema".servers AS w
        WHERE w.seen_at >= now() - make_interval(secs => $5::double precision) AND w.kinds ? j.kind) AS has_worker
    FROM :"schema".open_jobs AS j WHERE j.id = $1::uuid
) AS job LEFT JOIN LATERAL (
    SELECT coalesce(s.topic, s.name) AS name, s.name AS step, s.started_at AS since, s.number
    FROM :"schema".steps AS s
    WHERE s.job_id = job.id AND s.type = $2::text AND s.state = 'waiting' AND NOT s.abandoned
      AND s.closed_epoch IS DISTINCT FROM job.lease_epoch AND (s.due_at <= now()) IS NOT TRUE
    ORDER BY coalesce(s.topic, s.name) <> $3::text, s.number LIMIT $4::integer
) AS wait ON true
ORDER BY wait.number
