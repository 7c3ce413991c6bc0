-- Returns what the database knows about the blockers of a runner job, for rota.runners.monitor.explain.
-- Parameters: $1 job uuid, $2 live_s float8 (a gateway is live if it registered within this time), $3 limit for
--   counting the jobs ahead integer, $4 now timestamptz or null.
-- Rows: one, or none if this is not a runner job: gateways jsonb (the live ones, ordered by instance), pauses jsonb
--   (those that apply), disabled_s float8 and disabled_reason (if the organisation is disabled), held bigint (its pool
--   slots in use), ahead bigint (queued jobs ahead of this one), declined jsonb (seconds for which the job is withheld,
--   per runner), avoided text[] (the suitable runners that leave it to others).
-- Locks: none.
-- Index: the primary keys, open_jobs_runner_held, open_jobs_runner_next.
WITH clock AS MATERIALIZED (
    SELECT coalesce($4::timestamptz, now()) AS now
), job AS MATERIALIZED (
    SELECT j.id, j.kind, j.tenant, j.place, j.priority, j.created_at, j.state
    FROM :"schema".jobs AS j JOIN :"schema".runner_jobs AS r ON r.job_id = j.id WHERE j.id = $1
)
SELECT coalesce((SELECT jsonb_agg(jsonb_build_object('instance', g.instance, 'address', g.address) ORDER BY g.instance)
                 FROM :"schema".gateways AS g WHERE g.seen_at >= clock.now - make_interval(secs => $2)), '[]') AS gateways,
       coalesce((SELECT jsonb_agg(jsonb_build_object(
                            'scope', p.scope, 'name', p.name, 'note', p.note, 'paused_by', p.paused_by,
                            'paused_ago_s', extract(epoch FROM clock.now - p.paused_at),
                            'opens_in_s', extract(epoch FROM nullif(p.until, 'infinity') - clock.now))
                        ORDER BY p.scope, p.name)
                 FROM :"schema".pauses_of(job.kind, job.tenant, clock.now) AS p), '[]') AS pauses,
       extract(epoch FROM clock.now - d.disabled_at)::double precision AS disabled_s, d.reason AS disabled_reason,
       (SELECT count(*) FROM :"schema".open_jobs AS o
        WHERE o.state = 'leased' AND o.place <> 'worker' AND o.place = 'CloudPool' AND o.tenant = job.tenant) AS held,
       (SELECT count(*) FROM (
            SELECT FROM :"schema".open_jobs AS o
            WHERE job.state = 'queued' AND o.state = 'queued' AND o.place <> 'worker' AND o.place = job.place
              AND (o.place = 'CloudPool' OR o.tenant = job.tenant)
              AND (o.priority > job.priority
                   OR o.priority = job.priority AND (o.created_at, o.id) < (job.created_at, job.id))
            LIMIT $3) AS line) AS ahead,
       coalesce((SELECT jsonb_object_agg(x.runner_id, extract(epoch FROM x.until - clock.now))
                 FROM :"schema".runner_rejections AS x WHERE x.job_id = job.id AND x.until > clock.now), '{}') AS declined,
       ARRAY(SELECT c.runner_id FROM :"schema".connected_runners AS c JOIN :"schema".runner_jobs AS r ON r.job_id = job.id
             WHERE :runner_fits(c, job, r) AND :waits_for_other(c, job, r) ORDER BY 1) AS avoided
FROM job CROSS JOIN clock LEFT JOIN :"schema".disabled_organisations AS d ON d.org_id = job.tenant
