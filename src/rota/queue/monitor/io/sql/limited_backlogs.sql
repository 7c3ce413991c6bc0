-- Describes the due jobs of a task that has limits, and those of its tenants that have the most running jobs.
-- Parameters: $1 kind text, $2 its tenant limit integer or null, $3 the window of its rate float8 or null, $4 most due
--   jobs to read for the task and for each tenant integer, $5 most tenants integer.
-- Rows, only those with due jobs that are not paused: tenant (null: the whole task), due bigint, exact boolean (false:
--   not all were read), oldest_s float8, running bigint, run_s float8 (how long a job runs; 0: unknown), started bigint.
-- Locks: none.
-- Index: open_jobs_lease, open_jobs_next, open_jobs_turn, starts_pkey, and that of the ended jobs by kind.
WITH leased AS MATERIALIZED (
    SELECT DISTINCT ON (:call_of(o)) o.tenant, date_part('epoch', now() - :clamped(o.started_at)) AS runs_s
    FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.kind = $1::text AND o.lease_until > now()
), recent AS MATERIALIZED (
    SELECT own.run_s FROM unnest('{true,false}'::boolean[]) AS asked(no_tenant) CROSS JOIN LATERAL (
        SELECT :run_s(e) AS run_s FROM :"schema".ended_jobs AS e
        WHERE e.kind COLLATE "C" = ANY (ARRAY[$1]) AND e.state COLLATE "C" = 'done' AND (e.tenant IS NULL) = asked.no_tenant
        ORDER BY e.kind COLLATE "C" DESC, e.id DESC LIMIT 20) AS own
), busy AS MATERIALIZED (
    SELECT leased.tenant FROM leased WHERE $2::integer IS NOT NULL AND leased.tenant IS NOT NULL
    GROUP BY leased.tenant ORDER BY count(*) DESC, leased.tenant LIMIT $5::integer
), head AS (
    -- A limit that the planner cannot see makes it read the index in order, also if it expects few rows.
    (SELECT NULL AS scope, job.* FROM :"schema".queued_priorities($1) AS level(priority) CROSS JOIN LATERAL (
         SELECT o.tenant, o.queue, o.run_after, o.created_at FROM :"schema".open_jobs AS o
         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = $1 AND o.priority = level.priority
           AND o.run_after <= now()
         ORDER BY o.run_after LIMIT (SELECT $4::integer)) AS job
     LIMIT $4)
    UNION ALL
    SELECT busy.tenant, job.* FROM busy CROSS JOIN LATERAL (
        SELECT o.tenant, o.queue, o.run_after, o.created_at FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = $1 AND o.tenant COLLATE "C" = busy.tenant
          AND o.tenant IS NOT NULL
        ORDER BY o.priority DESC, o.run_after LIMIT (SELECT $4)) AS job
), part AS MATERIALIZED (
    SELECT head.scope, head.tenant, head.queue, count(*) AS jobs,
           min(greatest(head.run_after, head.created_at)) AS oldest_at
    FROM head WHERE head.run_after <= now() GROUP BY 1, 2, 3
), backlog AS (
    SELECT part.scope, sum(part.jobs)::bigint AS due, min(part.oldest_at) AS oldest_at FROM part
    WHERE NOT :"schema".is_paused($1, part.tenant, part.queue, now()) GROUP BY part.scope
)
SELECT backlog.scope AS tenant, backlog.due, backlog.due < $4 AS exact,
       date_part('epoch', now() - :clamped(backlog.oldest_at)) AS oldest_s, own.running,
       -- The median and the minimum, because one job that hangs says nothing about the others.
       coalesce((SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY recent.run_s) FROM recent), own.runs_s, 0) AS run_s,
       (SELECT coalesce(sum(s.jobs), 0)::bigint FROM :"schema".starts_in_window($1, $3::float8, now()) AS s
        WHERE $3 IS NOT NULL) AS started
FROM backlog CROSS JOIN LATERAL (
    SELECT count(*) AS running, min(leased.runs_s) AS runs_s FROM leased
    WHERE backlog.scope IS NULL OR leased.tenant = backlog.scope) AS own
