-- Lists tenants that are in use: those of the newest jobs, and each wanted one that has a job.
-- Parameters: $1 wanted names text[], $2 number of newest jobs to read integer, $3 the kinds in use text[].
-- Rows: name.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey, open_jobs_lease, open_jobs_runner_next, open_jobs_turn, ended_jobs_tenant.
SELECT used.name FROM (
    (SELECT o.tenant FROM :"schema".open_jobs AS o ORDER BY o.id DESC LIMIT $2::integer)
    UNION
    (SELECT e.tenant FROM :"schema".ended_jobs AS e ORDER BY e.id DESC LIMIT $2)
    UNION
    SELECT o.tenant FROM :"schema".open_jobs AS o WHERE o.state = 'leased'
    UNION
    SELECT o.tenant FROM :"schema".open_jobs AS o WHERE o.state = 'queued' AND o.place <> 'worker'
    UNION
    SELECT wanted.name FROM unnest($1::text[]) AS wanted(name) CROSS JOIN unnest($3::text[]) AS k(kind) CROSS JOIN LATERAL (
        SELECT FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.tenant COLLATE "C" = wanted.name
        ORDER BY o.priority DESC, o.run_after, o.id LIMIT 1
    ) AS queued
    UNION
    SELECT wanted.name FROM unnest($1) AS wanted(name) CROSS JOIN LATERAL (
        SELECT FROM :"schema".ended_jobs AS e WHERE e.tenant COLLATE "C" = wanted.name
        ORDER BY e.kind COLLATE "C", e.state COLLATE "C", e.id LIMIT 1
    ) AS ended
) AS used(name)
WHERE used.name IS NOT NULL
