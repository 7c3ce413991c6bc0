-- Examines the waiting jobs in one snapshot, for rota doctor. See rota.queue.monitor.wait_health.
-- Parameters: $1 live_s float8 (a worker is live if seen within this many seconds), $2 most ids and groups integer,
--   $3 most jobs whose steps are read, oldest first integer, $4 now timestamptz or null.
-- Rows: one: jobs bigint, endless, strays and unserved jsonb (arrays of objects), missed uuid[] (oldest first),
--   missed_count bigint, uncopied bigint, is_complete boolean.
-- Locks: none.
-- Index: it reads all queued jobs, the steps of those that are suspended, and dependencies_open. Without any
--   steps and dependencies, it reads no job.
WITH clock AS MATERIALIZED (
    SELECT coalesce($4::timestamptz, now()) AS now, :never::timestamptz AS never
), deferred AS MATERIALIZED (
    SELECT o.id, o.kind, o.run_after, o.lease_epoch FROM :"schema".open_jobs AS o
    WHERE o.state = 'queued' AND o.run_after > (SELECT clock.now FROM clock) AND o.lease_epoch > 0 AND o.key_stage IS NULL
      AND o.set_aside_due IS NULL
      AND EXISTS (SELECT FROM :"schema".steps)
      AND (SELECT true FROM :"schema".steps AS s WHERE s.job_id = o.id LIMIT 1)
    ORDER BY o.id LIMIT $3::integer
), suspended AS MATERIALIZED (
    SELECT o.id, o.kind, o.run_after, s.*
    FROM deferred AS o CROSS JOIN LATERAL (
        SELECT coalesce(s.topic, s.name) AS name, s.type, s.state, s.started_at, s.due_at,
               s.number IS NULL AS is_unreceived
        FROM :"schema".steps AS s WHERE s.job_id = o.id AND (s.suspended_epoch = o.lease_epoch OR s.number IS NULL)
        OFFSET 0
    ) AS s
), held AS MATERIALIZED (
    SELECT o.id FROM :"schema".open_jobs AS o WHERE o.own_run_after IS NOT NULL AND EXISTS (SELECT FROM :"schema".dependencies)
), edge AS MATERIALIZED (
    SELECT d.job_id, d.step, d.awaited_id, d.kind, awaited.state, awaited.run_after
    FROM :"schema".dependencies AS d LEFT JOIN LATERAL (
        SELECT o.state, o.run_after FROM :"schema".open_jobs AS o WHERE o.id = d.awaited_id LIMIT 1
    ) AS awaited ON true
    WHERE d.state IS NULL AND d.type <> 'spawn'
      AND (SELECT o.state = 'queued' FROM :"schema".open_jobs AS o WHERE o.id = d.job_id)
), missed AS MATERIALIZED (
    -- Set operations, because the planner knows nothing about the size of these parts.
    SELECT s.id FROM suspended AS s CROSS JOIN clock
    WHERE NOT s.is_unreceived AND s.run_after IN (clock.never, s.due_at)
      AND NOT (SELECT :"schema".has_dependency_changes())
      AND (s.state <> 'waiting' OR s.due_at <= clock.now)
    UNION
    SELECT complete.id FROM (
        SELECT s.id, s.name FROM suspended AS s CROSS JOIN clock WHERE s.type = 'join' AND s.run_after = clock.never
        EXCEPT
        SELECT edge.job_id, edge.step FROM edge
    ) AS complete
), uncopied AS (
    SELECT edge.job_id FROM edge WHERE edge.state IS NULL
    UNION
    (SELECT held.id FROM held EXCEPT SELECT edge.job_id FROM edge)
), endless AS (
    SELECT s.kind, s.type = 'sleep' AS is_sleep, s.type = 'receive' AS is_message, count(DISTINCT s.id) AS jobs,
           (array_agg(s.id ORDER BY s.started_at, s.id, s.name))[1] AS job_id,
           (array_agg(s.name ORDER BY s.started_at, s.id, s.name))[1] AS name,
           extract(epoch FROM clock.now - min(s.started_at)) AS waited_s
    FROM suspended AS s CROSS JOIN clock
    WHERE s.type IN ('wait', 'receive', 'sleep') AND s.state = 'waiting'
      AND coalesce(s.due_at, clock.never) >= clock.never
    GROUP BY s.kind, s.type, clock.now ORDER BY waited_s DESC LIMIT $2::integer
), stray AS (
    SELECT s.kind, count(*) AS jobs, (array_agg(s.id ORDER BY s.id))[1] AS job_id, wait.name AS awaited, s.name AS sent
    FROM suspended AS s CROSS JOIN LATERAL (
        SELECT w.name FROM :"schema".steps AS w
        WHERE w.job_id = s.id AND w.type = 'wait' AND w.state = 'waiting' ORDER BY w.number DESC LIMIT 10
    ) AS wait
    WHERE s.is_unreceived
    GROUP BY s.kind, wait.name, s.name ORDER BY job_id, awaited, sent LIMIT $2
), served AS MATERIALIZED (
    SELECT array_agg(DISTINCT kind.name) AS kinds
    FROM :"schema".servers AS s CROSS JOIN clock CROSS JOIN LATERAL jsonb_object_keys(s.kinds) AS kind(name)
    WHERE s.seen_at >= clock.now - make_interval(secs => $1) AND NOT s.draining
), unserved AS (
    SELECT edge.kind, count(DISTINCT edge.awaited_id) AS jobs, (array_agg(edge.job_id ORDER BY edge.job_id))[1] AS waiter_id
    FROM edge CROSS JOIN clock CROSS JOIN served
    WHERE edge.state = 'queued' AND edge.run_after <= clock.now AND edge.kind <> ALL (coalesce(served.kinds, '{}'))
      AND (SELECT o.place = 'worker' FROM :"schema".open_jobs AS o WHERE o.id = edge.awaited_id)
    GROUP BY edge.kind ORDER BY edge.kind LIMIT $2
)
SELECT (SELECT count(DISTINCT s.id) FROM suspended AS s WHERE NOT s.is_unreceived) + (SELECT count(*) FROM held) AS jobs,
       (SELECT coalesce(jsonb_agg(endless), '[]') FROM endless) AS endless,
       (SELECT coalesce(jsonb_agg(stray), '[]') FROM stray) AS strays,
       (SELECT coalesce(jsonb_agg(unserved), '[]') FROM unserved) AS unserved,
       ARRAY(SELECT missed.id FROM missed ORDER BY missed.id LIMIT $2) AS missed,
       (SELECT count(*) FROM missed) AS missed_count,
       -- The next poll of a worker applies the changes that are left.
       CASE WHEN :"schema".has_dependency_changes() THEN 0 ELSE (SELECT count(*) FROM uncopied) END AS uncopied,
       (SELECT count(*) < $3 FROM deferred) AS is_complete
