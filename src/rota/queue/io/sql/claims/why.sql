-- Collects, in one snapshot, the facts that explain why a job is not running. See rota.queue.monitor.explain.
-- Parameters: $job_id uuid, $live_s float8 (a worker is live if seen within this many seconds), $ahead_max integer (the
--   most jobs ahead to count), $pace_max integer (the most ended jobs to read for the throughput), $rivals_max integer
--   (the most jobs of each other kind to count), $now timestamptz or null.
-- Rows: one if the job exists: takers jsonb (the live workers that run the kind, with their running jobs of it, their
--   capacity reports, and any other jobs that use the same slots), roles text[] and kinds text[] (of all live workers),
--   is_unknown boolean (see unknown_tasks), pauses jsonb, limits jsonb (the kind's fleet-wide limits, from the worker seen last, with the override),
--   override jsonb (those that an operator has set), running bigint,
--   tenant_running bigint, tenant_jobs jsonb (the oldest 5 of those), tenants_waiting bigint, ahead bigint,
--   ahead_higher bigint, ahead_top integer (the highest priority ahead), ended bigint and ended_s float8 (the
--   throughput of the last hour), holder_seen_s float8, rivals jsonb (the other kinds that share a worker's concurrency
--   with it and have due jobs of a higher priority).
-- Locks: none.
-- Index: the primary keys, open_jobs_next, open_jobs_lease, open_jobs_turn, ended_jobs_age, ended_jobs_kind.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, now()) AS now
), job AS MATERIALIZED (
    SELECT o.id, o.kind, o.tenant, o.priority, o.run_after, o.state, o.leased_by, o.queue,
           :"schema".passes_pause(o.id, o.tenant_from, (SELECT :"schema".pausing_jobs())) AS passes
    FROM :"schema".open_jobs AS o WHERE o.id = $job_id
    UNION ALL
    SELECT e.id, e.kind, e.tenant, e.priority, e.run_after, e.state, e.leased_by, e.queue, false
    FROM :"schema".ended_jobs AS e WHERE e.id = $job_id
), live AS MATERIALIZED (
    SELECT s.holder, s.role, s.kinds, s.limits, s.draining, s.seen_at, s.facts
    FROM :"schema".servers AS s CROSS JOIN clock
    WHERE s.seen_at >= clock.now - make_interval(secs => $live_s)
), leased AS MATERIALIZED (
    -- Limits count calls, so one job stands for each chunk, here and in `held`.
    SELECT DISTINCT ON (:call_of(o)) o.id, o.leased_by, o.tenant, o.started_at, o.heartbeat_at, o.lease_until
    FROM :"schema".open_jobs AS o CROSS JOIN clock
    WHERE o.state = 'leased' AND o.lease_until > clock.now AND o.kind = (SELECT job.kind FROM job)
), bound AS MATERIALIZED (
    -- The workers on which this kind shares the concurrency, CPU slots or exec-server slots with other kinds.
    SELECT live.holder, live.facts
    FROM job CROSS JOIN live
    WHERE live.kinds ? job.kind
      AND (live.facts -> 'concurrency_kinds' ? job.kind OR live.facts -> 'cpu_kinds' ? job.kind
           OR live.facts -> 'exec' -> 'kinds' ? job.kind)
), paused AS MATERIALIZED (
    SELECT p.* FROM clock CROSS JOIN :"schema".active_pauses(clock.now) AS p
), rivals AS MATERIALIZED (
    SELECT other.kind, count(*) AS jobs, max(due.priority) AS top
    FROM (SELECT shared.kind
          FROM job CROSS JOIN live CROSS JOIN jsonb_object_keys(live.kinds) AS shared(kind)
          WHERE job.state = 'queued' AND NOT live.draining AND shared.kind <> job.kind
            AND live.facts -> 'concurrency_kinds' ?& ARRAY[job.kind, shared.kind]
          EXCEPT SELECT paused.name FROM paused WHERE paused.scope = 'kind') AS other
         CROSS JOIN LATERAL (
             SELECT o.priority, o.tenant, o.queue FROM :"schema".open_jobs AS o
             WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = other.kind
               AND o.priority > (SELECT job.priority FROM job) AND o.run_after <= (SELECT clock.now FROM clock)
             ORDER BY o.priority DESC LIMIT $rivals_max) AS due
    WHERE NOT EXISTS (SELECT FROM paused WHERE paused.scope = 'tenant' AND paused.name = due.tenant)
      AND NOT :"schema".in_paused_queue(other.kind, due.queue, :paused_queues(coalesce($now::timestamptz, now())))
    GROUP BY other.kind
), held AS MATERIALIZED (
    SELECT DISTINCT ON (:call_of(o)) o.id, o.kind, o.leased_by, o.started_at, o.heartbeat_at
    FROM :"schema".open_jobs AS o CROSS JOIN clock
    WHERE o.state = 'leased' AND o.lease_until > clock.now AND o.leased_by IN (SELECT bound.holder FROM bound)
), overridden AS MATERIALIZED (
    SELECT :override_limits AS limits FROM job JOIN :"schema".limit_overrides AS v ON v.kind = job.kind
), limited AS MATERIALIZED (
    SELECT coalesce((array_agg(live.limits -> job.kind ORDER BY live.seen_at DESC, live.holder))[1], '{}')
           || coalesce((SELECT overridden.limits FROM overridden), '{}') AS limits
    FROM job CROSS JOIN live
    WHERE live.kinds ? job.kind
), line AS MATERIALIZED (
    -- Two ranges of the index, so that the jobs behind this one are not read.
    SELECT ahead.priority
    FROM job CROSS JOIN clock CROSS JOIN LATERAL (
        (SELECT o.priority, o.queue FROM :"schema".open_jobs AS o
         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = job.kind AND o.priority > job.priority
           AND o.run_after <= clock.now
         ORDER BY o.priority DESC, o.run_after)
        UNION ALL
        (SELECT o.priority, o.queue FROM :"schema".open_jobs AS o
         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = job.kind AND o.priority = job.priority
           AND o.run_after <= least(clock.now, job.run_after) AND (o.run_after, o.id) < (job.run_after, job.id)
         ORDER BY o.run_after, o.id)
        OFFSET 0) AS ahead
    WHERE job.state = 'queued' AND ahead.queue IS NOT DISTINCT FROM job.queue
    LIMIT $ahead_max
), recent AS MATERIALIZED (
    SELECT e.kind = (SELECT job.kind FROM job) AND e.started_at IS NOT NULL AS alike, e.started_at
    FROM :"schema".ended_jobs AS e
    WHERE e.finished_at > (SELECT clock.now FROM clock) - interval '1 hour'
    ORDER BY e.finished_at DESC LIMIT $pace_max
), crowded_out AS MATERIALIZED (
    -- If other kinds fill the recent jobs, the kind's own last 100 successes give the throughput.
    SELECT count(*) = $pace_max AND count(*) FILTER (WHERE recent.alike) < 100 AS yes FROM recent
), pace AS MATERIALIZED (
    SELECT recent.started_at FROM recent WHERE recent.alike AND NOT (SELECT yes FROM crowded_out)
    UNION ALL
    SELECT own.started_at FROM clock CROSS JOIN job CROSS JOIN LATERAL (
        SELECT e.started_at, e.finished_at FROM :"schema".ended_jobs AS e
        WHERE e.kind COLLATE "C" = ANY (ARRAY[job.kind]) AND e.state COLLATE "C" = 'done'
          AND (e.tenant IS NULL) = (SELECT job.tenant IS NULL)
        ORDER BY e.kind COLLATE "C" DESC, e.id DESC LIMIT 100) AS own
    WHERE own.finished_at > clock.now - interval '1 hour' AND own.started_at IS NOT NULL
      AND (SELECT yes FROM crowded_out)
)
SELECT coalesce((
           SELECT jsonb_agg(jsonb_build_object(
                      'holder', live.holder, 'limit', live.kinds -> job.kind, 'draining', live.draining,
                      'running', ran.running, 'oldest_id', oldest.id,
                      'oldest_s', extract(epoch FROM clock.now - oldest.started_at),
                      'progress_s', extract(epoch FROM clock.now - oldest.heartbeat_at),
                      'lease_left_s', extract(epoch FROM oldest.lease_until - clock.now),
                      'facts', live.facts, 'limits', live.kinds, 'held', counted.held, 'cpu_jobs', cpu.jobs)
                  ORDER BY live.holder)
           FROM live
                CROSS JOIN LATERAL (SELECT count(*) AS running FROM leased WHERE leased.leased_by = live.holder) AS ran
                LEFT JOIN LATERAL (SELECT * FROM leased WHERE leased.leased_by = live.holder
                                   ORDER BY leased.started_at, leased.id LIMIT 1) AS oldest ON true
                CROSS JOIN LATERAL (
                    SELECT coalesce(jsonb_object_agg(one.kind, one.count), '{}') AS held
                    FROM (SELECT held.kind, count(*) AS count FROM held WHERE held.leased_by = live.holder
                          GROUP BY held.kind) AS one) AS counted
                CROSS JOIN LATERAL (
                    SELECT coalesce(jsonb_agg(jsonb_build_object(
                               'job_id', one.id, 'kind', one.kind, 'holder', live.holder,
                               'runs_s', extract(epoch FROM clock.now - one.started_at),
                               'progress_s', extract(epoch FROM clock.now - one.heartbeat_at))
                               ORDER BY one.started_at, one.id), '[]') AS jobs
                    FROM (SELECT * FROM held WHERE held.leased_by = live.holder AND live.facts -> 'cpu_kinds' ? held.kind
                          ORDER BY held.started_at, held.id LIMIT 5) AS one) AS cpu
           WHERE :claims_from(live, job.kind, job.queue)), '[]') AS takers,
       ARRAY(SELECT live.role FROM live ORDER BY live.role) AS roles,
       ARRAY(SELECT DISTINCT kind.name FROM live CROSS JOIN jsonb_object_keys(live.kinds) AS kind(name)
             WHERE :claims_from(live, kind.name, NULL) ORDER BY kind.name) AS kinds,
       EXISTS (SELECT FROM :"schema".unknown_tasks(ARRAY[job.kind], clock.now - make_interval(secs => $live_s)) AS unknown
               WHERE unknown.queue IS NOT DISTINCT FROM job.queue) AS is_unknown,
       coalesce((
           SELECT jsonb_agg(jsonb_build_object(
                      'scope', p.scope, 'name', p.name, 'note', p.note, 'paused_by', p.paused_by,
                      'paused_ago_s', extract(epoch FROM clock.now - p.paused_at),
                      'opens_in_s', extract(epoch FROM nullif(p.until, 'infinity') - clock.now))
                  ORDER BY p.scope, p.name)
           FROM :"schema".pauses_of_job(job.kind, CASE WHEN NOT job.passes THEN job.tenant END, job.queue, clock.now) AS p
       ), '[]') AS pauses,
       (SELECT limited.limits FROM limited) AS limits,
       (SELECT overridden.limits FROM overridden) AS override,
       (SELECT count(*) FROM leased) AS running,
       (SELECT count(*) FROM leased WHERE leased.tenant = job.tenant) AS tenant_running,
       coalesce((
           SELECT jsonb_agg(jsonb_build_object(
                      'job_id', own.id, 'holder', own.leased_by, 'runs_s', extract(epoch FROM clock.now - own.started_at),
                      'progress_s', extract(epoch FROM clock.now - own.heartbeat_at)) ORDER BY own.started_at, own.id)
           FROM (SELECT * FROM leased WHERE leased.tenant = job.tenant
                 ORDER BY leased.started_at, leased.id LIMIT 5) AS own), '[]') AS tenant_jobs,
       (SELECT count(*)
        FROM (
            WITH RECURSIVE waiting(tenant) AS (
                -- Only for kinds with round-robin among tenants, because only they have an index for this.
                (SELECT o.tenant FROM :"schema".open_jobs AS o
                 WHERE (SELECT (limited.limits ->> 'fair')::boolean OR limited.limits ? 'tenant' FROM limited)
                   AND o.state = 'queued' AND o.place = 'worker' AND o.kind = job.kind AND o.tenant IS NOT NULL
                 ORDER BY o.tenant COLLATE "C" LIMIT 1)
                UNION ALL
                SELECT (SELECT o.tenant FROM :"schema".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = job.kind
                          AND o.tenant COLLATE "C" > waiting.tenant
                        ORDER BY o.tenant COLLATE "C" LIMIT 1)
                FROM waiting WHERE waiting.tenant IS NOT NULL
            )
            SELECT waiting.tenant FROM waiting
            WHERE waiting.tenant IS NOT NULL AND waiting.tenant IS DISTINCT FROM job.tenant
            LIMIT 1000
        ) AS others) AS tenants_waiting,
       (SELECT count(*) FROM line) AS ahead,
       (SELECT count(*) FROM line WHERE line.priority > job.priority) AS ahead_higher,
       (SELECT max(line.priority) FROM line) AS ahead_top,
       (SELECT count(*) FROM pace) AS ended,
       (SELECT extract(epoch FROM clock.now - min(pace.started_at)) FROM pace)::double precision AS ended_s,
       (SELECT extract(epoch FROM clock.now - s.seen_at)::double precision FROM :"schema".servers AS s
        WHERE s.holder = job.leased_by) AS holder_seen_s,
       (SELECT coalesce(jsonb_agg(rivals ORDER BY rivals.kind), '[]') FROM rivals) AS rivals
FROM job CROSS JOIN clock
