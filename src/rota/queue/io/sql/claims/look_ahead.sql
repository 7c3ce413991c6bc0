-- Finds due jobs of one kind for which a runner may be free, while the jobs before them wait for theirs.
-- A job that has asked for a session before is found if an idle runner would take that session. Any other job has to
-- start before its needs are known. It is found if a runner that its tenant may use is idle, or if nothing waits for
-- the pool, which may have to be started. It is passed over if its tenant has a line: sessions of at least its
-- priority that wait for a busy runner or the tenant's cap, or 20 that wait for an absent runner.
-- Parameters: $1 kind text, $2 limit integer, $3 further tenants that have a line text[], $4 queues and $5 guests as
--   in claim.sql, $6 now timestamptz or null.
-- Rows: id, and in each the kind's jobs whose sessions have no runner yet, unassigned uuid[].
--   Tenants take turns, and those without waiting sessions go first. The last job of the others is tried early,
--   because it takes minutes to learn the needs of a long backlog.
-- Locks: none.
-- Index: open_jobs_next, open_jobs_runner_next, and those of the view session_callers.
WITH clock AS MATERIALIZED (
    SELECT coalesce($6::timestamptz, now()) AS now
), idle AS MATERIALIZED (
    :idle_runners((SELECT now FROM clock))
), waits AS MATERIALIZED (
    -- A session that requires labels or avoids a runner says nothing about the other jobs of its tenant.
    SELECT j.caller_id, j.caller_tenant, j.caller_priority, j.is_for_tenant, j.place, j.state, j.counts_backlog,
           j.required_labels = '{}' AND j.refusing_builds IS NULL
           AND NOT EXISTS (SELECT FROM :"schema".machine_failures WHERE work = j.execution_id) AS is_typical,
           EXISTS (SELECT FROM idle AS c WHERE :would_start(c, j, clock.now)) AS can_start,
           j.state = 'queued' AND EXISTS (
               SELECT FROM :"schema".connected_runners AS c WHERE c.takes_work AND :runner_fits(c, j, j)) AS has_runner
    FROM :"schema".session_callers AS j CROSS JOIN clock
    WHERE j.task = $1 AND j.state <> 'leased'
), tenants AS MATERIALIZED (
    SELECT caller_tenant, max(caller_priority) AS priority, bool_and(is_for_tenant) AS is_for_tenant,
           bool_and(is_for_tenant) AND (bool_or(has_runner) OR count(*) >= 20 OR caller_tenant = ANY ($3::text[])) AS has_line
    FROM waits WHERE is_typical GROUP BY caller_tenant
), pool AS MATERIALIZED (
    SELECT EXISTS (SELECT FROM idle WHERE target = 'CloudPool') AS is_idle,
           EXISTS (SELECT FROM waits WHERE is_typical AND place = 'CloudPool' AND state = 'queued') AS is_awaited
)
SELECT o.id, ARRAY(SELECT caller_id FROM waits WHERE state = 'queued') AS unassigned
FROM :"schema".open_jobs AS o CROSS JOIN LATERAL (
    SELECT (o.id IN (SELECT caller_id FROM waits)) IS TRUE AS has_asked,
           o.id IN (SELECT caller_id FROM waits WHERE can_start) AS session_can_start,
           (o.priority <= ((SELECT jsonb_object_agg(caller_tenant, priority) FROM tenants WHERE has_line)
                           -> coalesce(o.tenant, ''))::integer) IS TRUE AS is_behind_line,
           -- The pool's, the tenant's own, or any if the tenant's jobs open sessions for other tenants.
           (SELECT is_idle FROM pool) OR o.tenant IN (SELECT org_id FROM idle)
               OR coalesce(o.tenant, '') IN (SELECT caller_tenant FROM tenants WHERE NOT is_for_tenant)
                  AND EXISTS (SELECT FROM idle) AS has_idle_runner,
           coalesce(o.tenant, '') NOT IN (SELECT caller_tenant FROM tenants)
               AND NOT (SELECT is_awaited FROM pool) AS may_start_pool
) AS job
-- Without a gateway that records unserved sessions in this database, the same jobs would be found again and again.
WHERE (SELECT bool_and(counts_backlog IS NOT NULL) FROM waits WHERE state = 'queued')
  AND (EXISTS (SELECT FROM idle) OR NOT (SELECT is_awaited FROM pool))
  AND o.state = 'queued' AND o.place = 'worker' AND o.kind = $1 AND o.run_after <= (SELECT now FROM clock)
  AND (job.session_can_start
       OR NOT job.has_asked AND NOT job.is_behind_line AND (job.has_idle_runner OR job.may_start_pool))
  AND :may_claim($4, $5, (SELECT now FROM clock))
WINDOW of_tenant AS (PARTITION BY o.tenant ORDER BY o.priority DESC, o.run_after, o.id)
ORDER BY CASE WHEN lead(o.id) OVER of_tenant IS NULL AND o.lease_epoch = 0
                   AND coalesce(o.tenant, '') IN (SELECT caller_tenant FROM waits) THEN 1
              ELSE row_number() OVER of_tenant END,
         coalesce(o.tenant, '') IN (SELECT caller_tenant FROM waits), o.priority DESC, o.run_after, o.id
LIMIT $2
