-- Returns the pauses that keep each of these jobs from starting. For an ended job, those that would hold it if retried.
-- Parameters: $1 ids uuid[], $2 now timestamptz or null.
-- Rows: id, scope, name; by id, scope and name.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey. No job is read if nothing is paused.
WITH clock AS MATERIALIZED (
    SELECT coalesce($2::timestamptz, now()) AS now
), job AS (
    SELECT o.id, o.kind, o.tenant, o.tenant_from, o.queue, o.place FROM :"schema".open_jobs AS o WHERE o.id = ANY ($1::uuid[])
    UNION ALL
    SELECT e.id, e.kind, e.tenant, e.tenant_from, e.queue, e.place FROM :"schema".ended_jobs AS e WHERE e.id = ANY ($1)
)
SELECT job.id, p.scope, p.name
FROM job CROSS JOIN clock CROSS JOIN LATERAL :"schema".pauses_of_job(job.kind, job.tenant, job.queue, clock.now) AS p
WHERE EXISTS (SELECT FROM clock CROSS JOIN :"schema".active_pauses(clock.now))
  AND CASE p.scope
      WHEN 'queue' THEN job.place = 'worker'
      WHEN 'tenant' THEN NOT :"schema".passes_pause(job.id, job.tenant_from, (SELECT :"schema".pausing_jobs()))
      ELSE true END
ORDER BY job.id, p.scope, p.name
