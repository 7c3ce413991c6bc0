-- Lists queues that are in use: those of workers, tasks and the newest jobs, and each wanted one that a job is in.
-- Parameters: $1 wanted names text[], $2 number of newest jobs to read integer.
-- Rows: name.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey, open_jobs_queue_next, open_jobs_lease.
SELECT used.name FROM (
    SELECT d.queue FROM :"schema".default_queues() AS d
    UNION
    SELECT unnest(string_to_array(s.role, ', ')) FROM :"schema".servers AS s
    UNION
    (SELECT o.queue FROM :"schema".open_jobs AS o ORDER BY o.id DESC LIMIT $2::integer)
    UNION
    (SELECT e.queue FROM :"schema".ended_jobs AS e ORDER BY e.id DESC LIMIT $2)
    UNION
    SELECT o.queue FROM :"schema".open_jobs AS o WHERE o.state = 'leased'
    UNION
    SELECT wanted.name FROM unnest($1::text[]) AS wanted(name) CROSS JOIN LATERAL (
        SELECT FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.queue COLLATE "C" = wanted.name
        ORDER BY o.priority DESC, o.run_after, o.id LIMIT 1
    ) AS queued
    UNION
    SELECT 'default'
) AS used(name)
WHERE used.name <> 'all'
