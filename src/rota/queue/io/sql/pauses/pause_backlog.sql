-- Counts the queued jobs that a pause applies to, and finds the other pauses that hold them.
-- Parameters: $scope text, $name text (empty for all), $kinds text[] (those in use), $jobs_max integer.
-- Rows: one: jobs and held bigint, and scopes and names text[] of the other pauses. Without jobs, these are the pauses
--   that would hold a new one.
-- Locks: none.
-- Index: open_jobs_next, open_jobs_turn, open_jobs_queue_next, open_jobs_runner_next.
WITH job AS (
    SELECT o.* FROM unnest(CASE $scope::text
        WHEN 'kind' THEN ARRAY[$name::text] WHEN 'queue' THEN :"schema".kinds_in_queues(ARRAY[$name])
        WHEN 'all' THEN $kinds::text[] END) AS k(kind)
    CROSS JOIN LATERAL (
        SELECT o.id, o.kind, o.tenant, o.tenant_from, o.queue, o.place FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND ($scope <> 'queue' OR o.queue IS NULL)
        ORDER BY o.priority DESC, o.run_after, o.id LIMIT $jobs_max::integer
    ) AS o
    UNION ALL
    SELECT o.* FROM unnest($kinds) AS k(kind) CROSS JOIN LATERAL (
        SELECT o.id, o.kind, o.tenant, o.tenant_from, o.queue, o.place FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.tenant COLLATE "C" = $name
        ORDER BY o.priority DESC, o.run_after, o.id LIMIT $jobs_max
    ) AS o WHERE $scope = 'tenant'
    UNION ALL
    (SELECT o.id, o.kind, o.tenant, o.tenant_from, o.queue, o.place FROM :"schema".open_jobs AS o
     WHERE $scope = 'queue' AND o.state = 'queued' AND o.place = 'worker' AND o.queue COLLATE "C" = $name
     ORDER BY o.priority DESC, o.run_after, o.id LIMIT $jobs_max)
    UNION ALL
    SELECT o.id, o.kind, o.tenant, o.tenant_from, o.queue, o.place FROM :"schema".open_jobs AS o
    WHERE $scope <> 'queue' AND o.state = 'queued' AND o.place <> 'worker'
      AND CASE $scope WHEN 'kind' THEN o.kind = $name WHEN 'tenant' THEN o.tenant = $name ELSE true END
    LIMIT $jobs_max
), counted AS MATERIALIZED (
    SELECT job.kind, job.queue, job.place = 'worker' AS has_queue, count(*) AS jobs,
           CASE WHEN NOT :"schema".passes_pause(job.id, job.tenant_from, (SELECT :"schema".pausing_jobs()))
                THEN job.tenant END AS tenant
    FROM job GROUP BY 1, 2, 3, 5
), part AS (
    SELECT * FROM counted
    UNION ALL
    SELECT CASE WHEN $scope = 'kind' THEN $name END, NULL, true, 0, NULL WHERE NOT EXISTS (SELECT FROM counted)
), holding AS MATERIALIZED (
    SELECT part.*, p.scope, p.name
    FROM part CROSS JOIN LATERAL :"schema".pauses_of_job(part.kind, part.tenant, part.queue, now()) AS p
    WHERE (p.scope, p.name) <> ($scope, $name) AND (p.scope <> 'queue' OR part.has_queue)
)
SELECT (SELECT coalesce(sum(counted.jobs), 0)::bigint FROM counted) AS jobs,
       (SELECT coalesce(sum(h.jobs), 0)::bigint
        FROM (SELECT DISTINCT kind, queue, has_queue, tenant, jobs FROM holding) AS h) AS held,
       coalesce(array_agg(other.scope), '{}') AS scopes, coalesce(array_agg(other.name), '{}') AS names
FROM (SELECT DISTINCT holding.scope, holding.name FROM holding ORDER BY 1, 2) AS other
