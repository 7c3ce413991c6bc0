-- Finds due jobs of one kind for which a runner may be free, while the jobs before them wait for theirs.
-- A job that has asked for a session before is found if an idle runner would take that session. Any other job has to
-- start before its needs are known:
-- - It needs an idle runner that its tenant may use, or a pool for which nothing waits, which may have to be started.
-- - It is passed over if its tenant has a line: sessions of at least its priority that wait for a busy runner or the
--   tenant's cap, or 20 that wait for an absent runner.
-- - If jobs like it are stuck, it is assumed to get stuck too, and only samples are found. The rest of that backlog is
--   found once a job of the kind has passed them.
-- Parameters: $kind text, $most jobs integer, $tenants_with_line text[] (further tenants that have a line).
--   As in claim.sql: $queues, $guests and $now.
-- Rows: id, can_start (whether an idle runner is known to suit it or jobs like it), is_backlog, and in each row the
--   kind's jobs whose sessions fit no connected runner, without_runner uuid[]. The backlog comes last. Tenants take
--   turns, and those without waiting sessions go first. The newest job of the others is tried early, because it takes
--   minutes to learn the needs of a long backlog.
-- Locks: none.
-- Index: open_jobs_next, open_jobs_lease, open_jobs_runner_next, and those of the view session_callers.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, now()) AS now
), idle AS MATERIALIZED (
    :idle_runners((SELECT now FROM clock))
), waits AS MATERIALIZED (
    -- A session that requires labels or avoids a runner says nothing about the other jobs of its tenant.
    SELECT j.job_id, j.caller_id, j.caller_tenant, j.caller_priority, j.is_for_tenant, j.place, j.state,
           j.required_labels = '{}' AND j.refusing_builds IS NULL
           AND NOT EXISTS (SELECT FROM :"schema".machine_failures WHERE work = j.execution_id) AS is_typical,
           EXISTS (SELECT FROM idle AS c WHERE :would_start(c, j, clock.now)) AS can_start,
           NOT EXISTS (SELECT FROM idle AS c WHERE :runner_fits(c, j, j)) AS is_stuck,
           j.state = 'queued' AND EXISTS (
               SELECT FROM :"schema".connected_runners AS c WHERE c.takes_work AND :runner_fits(c, j, j)) AS has_runner
    FROM :"schema".session_callers AS j CROSS JOIN clock
    WHERE j.task = $kind AND j.state <> 'leased'
), tenants AS MATERIALIZED (
    SELECT caller_tenant, max(caller_priority) AS priority, bool_and(is_for_tenant) AS is_for_tenant,
           bool_and(is_for_tenant)
               AND (bool_or(has_runner) OR count(*) >= 20 OR caller_tenant = ANY ($tenants_with_line::text[])) AS has_line
    FROM waits WHERE is_typical GROUP BY caller_tenant
), pool AS MATERIALIZED (
    SELECT EXISTS (SELECT FROM idle WHERE target = 'CloudPool') AS is_idle,
           EXISTS (SELECT FROM waits WHERE is_typical AND place = 'CloudPool' AND state = 'queued') AS is_awaited
), stuck AS MATERIALIZED (
    SELECT job_id, caller_tenant, place FROM waits WHERE is_stuck
), kind AS MATERIALIZED (
    SELECT :"schema".has_session_since(
        $kind, (SELECT job_id FROM stuck ORDER BY job_id LIMIT 1), ARRAY(SELECT runner_id FROM idle)) AS has_passed
), started AS MATERIALIZED (
    SELECT jsonb_object_agg(tenant, newest) AS newest, jsonb_object_agg(tenant, priority) AS priority
    FROM (SELECT tenant, max(id::text COLLATE "C") AS newest, max(priority) AS priority
          FROM (SELECT caller_tenant, caller_id, caller_priority FROM waits
                UNION ALL
                SELECT coalesce(tenant, ''), id, priority FROM :"schema".open_jobs
                WHERE state = 'leased' AND place = 'worker' AND :unindexed(kind) = $kind) AS jobs(tenant, id, priority)
          GROUP BY tenant) AS of_tenant
), candidates AS (
    SELECT o.id, coalesce(o.tenant, '') AS tenant, o.priority, o.run_after, o.lease_epoch, job.*,
           row_number() OVER (PARTITION BY o.tenant ORDER BY o.priority DESC, o.run_after, o.id) AS turn,
           o.id::text = max(o.id::text COLLATE "C") OVER (PARTITION BY o.tenant) AS is_newest
    FROM :"schema".open_jobs AS o CROSS JOIN LATERAL (
        SELECT (o.id IN (SELECT caller_id FROM waits)) IS TRUE AS has_asked,
               o.id IN (SELECT caller_id FROM waits WHERE can_start) AS session_can_start,
               (o.priority <= ((SELECT jsonb_object_agg(caller_tenant, priority) FROM tenants WHERE has_line)
                               -> coalesce(o.tenant, ''))::integer) IS TRUE AS is_behind_line,
               -- The pool's, the tenant's own, or any if the tenant's jobs open sessions for other tenants.
               ((SELECT is_idle FROM pool) OR o.tenant IN (SELECT org_id FROM idle)
                   OR coalesce(o.tenant, '') IN (SELECT caller_tenant FROM tenants WHERE NOT is_for_tenant)
                      AND EXISTS (SELECT FROM idle)) IS TRUE AS has_idle_runner,
               coalesce(o.tenant, '') NOT IN (SELECT caller_tenant FROM tenants)
                   AND NOT (SELECT is_awaited FROM pool) AS may_start_pool,
               -- Those of its tenant, or those in the pool unless the tenant has an idle runner of its own.
               coalesce(o.tenant, '') IN (SELECT caller_tenant FROM stuck)
                   OR EXISTS (SELECT FROM stuck WHERE place = 'CloudPool')
                      AND (o.tenant IN (SELECT org_id FROM idle)) IS NOT TRUE AS is_like_stuck_jobs
    ) AS job
    -- If the gateway keeps its sessions in another database, the same jobs would be found again and again.
    WHERE EXISTS (SELECT FROM waits WHERE state = 'queued')
      AND (EXISTS (SELECT FROM idle) OR NOT (SELECT is_awaited FROM pool))
      AND o.state = 'queued' AND o.place = 'worker' AND o.kind = $kind AND o.run_after <= (SELECT now FROM clock)
      AND (job.session_can_start
           OR NOT job.has_asked AND NOT job.is_behind_line AND (job.has_idle_runner OR job.may_start_pool))
      AND :may_claim($queues, $guests, (SELECT now FROM clock))
)
SELECT c.id, job.can_start, job.is_backlog,
       ARRAY(SELECT caller_id FROM waits WHERE state = 'queued' AND NOT has_runner) AS without_runner
FROM candidates AS c CROSS JOIN LATERAL (
    -- A sample differs from all jobs of its tenant that have started: it is more urgent, or newer.
    SELECT c.turn = 1 AND (c.priority <= ((SELECT priority FROM started) -> c.tenant)::integer) IS NOT TRUE
           OR c.is_newest AND (c.id::text COLLATE "C" > (SELECT newest FROM started) ->> c.tenant) IS TRUE AS is_sample
) AS sample CROSS JOIN LATERAL (
    SELECT c.session_can_start
               OR c.has_idle_runner AND (NOT c.is_like_stuck_jobs OR (SELECT has_passed FROM kind)) AS can_start,
           c.is_like_stuck_jobs AND NOT c.session_can_start AND NOT sample.is_sample AS is_backlog,
           c.tenant IN (SELECT caller_tenant FROM waits) AS tenant_waits
) AS job CROSS JOIN LATERAL (
    SELECT c.is_newest AND c.lease_epoch = 0 AND job.tenant_waits AS is_tried_early
) AS line
WHERE NOT job.is_backlog OR (SELECT has_passed FROM kind)
ORDER BY job.is_backlog, CASE WHEN line.is_tried_early THEN 1 ELSE c.turn END,
         job.tenant_waits, c.priority DESC, c.run_after, c.id
LIMIT $most
