-- Summarises the gateways and runner jobs for rota doctor.
-- Parameters: $1 live_s float8 (a gateway is live if it registered within this time), $2 now timestamptz or null.
-- Rows: one: gateways jsonb (the live ones, ordered by instance), devices bigint (paired and not revoked), waiting and
--   held bigint (queued and leased runner jobs), overdue bigint (leases that expired more than a minute ago), disabled
--   jsonb (queued jobs per disabled organisation), held_by jsonb (pool slots in use per organisation that has more pool
--   jobs queued), failing text[] (connected runners that rest, or have failed three executions since their last success).
-- Locks: none.
-- Index: runner_devices_pkey, open_jobs_runner_next, open_jobs_runner_held, open_jobs_lease.
WITH clock AS MATERIALIZED (
    SELECT coalesce($2::timestamptz, now()) AS now
), waiting AS MATERIALIZED (
    SELECT o.place, o.tenant, count(*) AS jobs FROM :"schema".open_jobs AS o
    WHERE o.state = 'queued' AND o.place <> 'worker' GROUP BY o.place, o.tenant
), held AS MATERIALIZED (
    SELECT o.place, o.tenant, count(*) AS jobs FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.place <> 'worker' GROUP BY o.place, o.tenant
)
SELECT coalesce((SELECT jsonb_agg(jsonb_build_object('instance', g.instance, 'address', g.address) ORDER BY g.instance)
                 FROM :"schema".gateways AS g WHERE g.seen_at >= clock.now - make_interval(secs => $1)), '[]') AS gateways,
       (SELECT count(*) FROM :"schema".runner_devices AS d WHERE d.revoked_at IS NULL) AS devices,
       (SELECT coalesce(sum(waiting.jobs), 0)::bigint FROM waiting) AS waiting,
       (SELECT coalesce(sum(held.jobs), 0)::bigint FROM held) AS held,
       (SELECT count(*) FROM :"schema".open_jobs AS o
        WHERE o.state = 'leased' AND o.place <> 'worker' AND o.lease_until < clock.now - interval '1 minute') AS overdue,
       coalesce((SELECT jsonb_object_agg(d.org_id, coalesce(stuck.jobs, 0))
                 FROM :"schema".disabled_organisations AS d
                 LEFT JOIN (SELECT waiting.tenant, sum(waiting.jobs) AS jobs FROM waiting GROUP BY waiting.tenant) AS stuck
                      ON stuck.tenant = d.org_id), '{}') AS disabled,
       coalesce((SELECT jsonb_object_agg(held.tenant, held.jobs)
                 FROM held JOIN waiting ON waiting.place = held.place AND waiting.tenant = held.tenant
                 WHERE held.place = 'CloudPool'), '{}') AS held_by,
       ARRAY(SELECT DISTINCT m.machine FROM :"schema".failing_machines AS m
        JOIN :"schema".connected_runners AS c ON m.pool = 'runner' AND c.runner_id = m.machine
        WHERE m.resting_since IS NOT NULL
           OR (SELECT count(DISTINCT f.work) FROM :"schema".machine_failures AS f
               WHERE (f.pool, f.service, f.machine) = (m.pool, m.service, m.machine)
                 AND f.blamed AND f.failed_at >= m.failing_since) >= 3 ORDER BY 1) AS failing
FROM clock
