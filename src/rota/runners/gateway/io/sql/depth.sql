-- Counts the demand for runners by target, job type and required labels, for autoscaling and metrics. Besides the open
-- runner jobs, two groups of workers' jobs count as queued: those whose session no runner took, and a task's backlog.
-- The backlog is divided like the sessions of the same task and tenant, or else like the task's sessions in the pool.
-- Parameters: $1 pool slots per organisation integer or null, beyond which no backlog counts.
-- Rows: target, job_type, state (queued or leased), jobs, labels.
-- Locks: none.
-- Index: open_jobs_runner_next, open_jobs_runner_held, open_jobs_next, open_jobs_lease, runner_jobs_pkey,
--   runner_jobs_execution, and those of the view session_callers.
WITH callers AS MATERIALIZED (
    SELECT * FROM :"schema".session_callers AS j
    WHERE NOT EXISTS (SELECT FROM :"schema".pauses_of(j.task, j.caller_tenant, now()))
), shares AS MATERIALIZED (
    -- The row without a tenant covers the tenants that have no session.
    SELECT task, caller_tenant, place, kind, required_labels, bool_and(is_for_tenant) AS is_for_tenant,
           count(*) AS sessions, sum(count(*)) OVER (PARTITION BY task, caller_tenant) AS total
    FROM callers WHERE counts_backlog
    GROUP BY task, place, kind, required_labels, ROLLUP (caller_tenant)
    HAVING caller_tenant IS NOT NULL OR place = 'CloudPool'
), backlog AS MATERIALIZED (
    SELECT t.task, count(*) AS jobs,
           CASE WHEN (t.task, o.tenant) IN (SELECT task, caller_tenant FROM shares WHERE caller_tenant IS NOT NULL)
                THEN o.tenant END AS caller_tenant
    FROM (SELECT DISTINCT task FROM shares) AS t CROSS JOIN LATERAL (
        SELECT o.id, coalesce(o.tenant, '') AS tenant FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = t.task AND o.run_after <= now()
          AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT :"schema".paused_tenants(now()))::text[]))
        UNION ALL
        -- The running jobs that have not reached their sessions.
        SELECT o.id, coalesce(o.tenant, '') FROM :"schema".open_jobs AS o
        WHERE o.state = 'leased' AND o.place = 'worker' AND o.kind = t.task
          AND (SELECT true FROM :"schema".runner_jobs AS r
               WHERE r.execution_id = o.id::text AND r.execution_epoch = o.lease_epoch LIMIT 1) IS NULL
    ) AS o
    WHERE o.id NOT IN (SELECT caller_id FROM callers)
    GROUP BY t.task, o.tenant
), demand(target, job_type, state, labels, jobs) AS (
    SELECT j.place, j.kind, j.state,
           coalesce((SELECT r.required_labels FROM :"schema".runner_jobs AS r WHERE r.job_id = j.id), '{}'), 1
    FROM (SELECT id, place, kind, state FROM :"schema".open_jobs WHERE state = 'queued' AND place <> 'worker'
          UNION ALL
          SELECT id, place, kind, state FROM :"schema".open_jobs WHERE state = 'leased' AND place <> 'worker') AS j
    UNION ALL
    SELECT place, kind, 'queued', required_labels, 1 FROM callers WHERE state = 'unserved'
    UNION ALL
    SELECT s.place, s.kind, 'queued', s.required_labels,
           greatest(0, least(b.jobs, CASE WHEN s.place = 'CloudPool' AND s.is_for_tenant
                                          THEN $1::integer - CASE WHEN s.caller_tenant IS NULL THEN 0 ELSE s.total END END))
           * s.sessions / s.total
    FROM backlog AS b JOIN shares AS s ON s.task = b.task AND s.caller_tenant IS NOT DISTINCT FROM b.caller_tenant
)
SELECT target, job_type, state, round(sum(jobs))::bigint AS jobs, labels FROM demand GROUP BY target, job_type, state, labels
