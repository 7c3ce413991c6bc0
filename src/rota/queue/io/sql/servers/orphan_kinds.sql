-- Finds the kinds with due jobs, and the passes, that no live worker runs. A job that names a queue counts only if the
-- workers of that queue lack its task, and it is not paused. unserved_queues.sql finds the other such jobs.
-- Parameters: $1 live_s float8 (a worker is live if seen within this many seconds), $2 now timestamptz or null.
-- Rows, by kind, one for the jobs that name no queue and then one for the others: kind, due_at timestamptz (of the oldest
--   due job, or of the pass's next run), is_pass boolean, queues text[], is_unknown boolean (see unknown_tasks; false
--   for a pass, which its own app removes).
-- Locks: none.
-- Index: open_jobs_next, one lookup per queued kind and one per priority of that kind; those of unknown_tasks.
WITH RECURSIVE clock AS MATERIALIZED (
    SELECT at.now, at.now - make_interval(secs => $1) AS live_since FROM coalesce($2::timestamptz, now()) AS at(now)
), worker AS MATERIALIZED (
    -- The concatenation decompresses the value once, and not for each kind.
    SELECT DISTINCT s.role, s.kinds || '{}' AS kinds, jsonb_build_object('guest_kinds', s.facts -> 'guest_kinds') AS facts
    FROM :"schema".servers AS s CROSS JOIN clock WHERE s.seen_at >= clock.live_since AND NOT s.draining
), waiting(kind) AS (
    (SELECT o.kind FROM :"schema".open_jobs AS o
     WHERE o.state = 'queued' AND o.place = 'worker' ORDER BY o.kind LIMIT 1)
    UNION ALL
    SELECT (SELECT o.kind FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > waiting.kind ORDER BY o.kind LIMIT 1)
    FROM waiting WHERE waiting.kind IS NOT NULL
), untaken AS MATERIALIZED (
    SELECT waiting.kind FROM waiting
    WHERE waiting.kind IS NOT NULL AND NOT EXISTS (SELECT FROM worker WHERE :claims_from(worker, waiting.kind, NULL))
), without_queue AS (
    SELECT untaken.kind, first.run_after AS due_at, false AS is_pass
    FROM untaken CROSS JOIN clock CROSS JOIN :"schema".queued_priorities(untaken.kind) AS level(priority)
    CROSS JOIN LATERAL (
        -- No index has only the jobs without a queue, so the search ends before it reads the backlog of a named one.
        SELECT head.run_after
        FROM (SELECT o.run_after, o.queue FROM :"schema".open_jobs AS o
              WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = untaken.kind
                AND o.priority = level.priority AND o.run_after <= clock.now
              ORDER BY o.run_after LIMIT 100) AS head
        WHERE head.queue IS NULL LIMIT 1
    ) AS first
    UNION ALL
    SELECT p.name, p.due_at, true FROM :"schema".passes AS p
    WHERE p.removed_at IS NULL AND NOT EXISTS (SELECT FROM worker WHERE :claims_from(worker, p.name, NULL))
), unknown AS MATERIALIZED (
    SELECT task.* FROM clock
    CROSS JOIN :"schema".unknown_tasks(ARRAY(SELECT waiting.kind FROM waiting), clock.live_since) AS task
), in_queue AS (
    SELECT unknown.kind, unknown.queue, unknown.run_after AS due_at FROM unknown WHERE unknown.queue IS NOT NULL
    UNION ALL
    SELECT job.kind, job.queue, job.parked_at FROM clock CROSS JOIN :"schema".passed_over_jobs(clock.now) AS job
    WHERE (job.kind, job.queue) IN (SELECT unknown.kind, unknown.queue FROM unknown)
)
SELECT job.kind, :clamped(min(job.due_at)) AS due_at, bool_or(job.is_pass) AS is_pass, '{}'::text[] AS queues,
       NOT bool_or(job.is_pass) AND job.kind IN (SELECT unknown.kind FROM unknown WHERE unknown.queue IS NULL) AS is_unknown
FROM without_queue AS job GROUP BY job.kind
UNION ALL
SELECT job.kind, :clamped(min(job.due_at)), false, array_agg(DISTINCT job.queue), true
FROM in_queue AS job CROSS JOIN clock
WHERE job.due_at <= clock.now AND NOT :"schema".is_paused(job.kind, NULL, job.queue, clock.now)
GROUP BY job.kind
ORDER BY kind, queues
