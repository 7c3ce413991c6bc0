-- Counts the jobs that workers still hold, and those whose leases they have lost since their last report.
-- Parameters, per worker: $1 holder text[], $2 seen_at timestamptz[]. $3 most lost jobs to read for each integer.
-- Rows: holder, kind (of held jobs, else null), state (the current one of lost jobs, else null), jobs bigint.
-- Locks: none.
-- Index: open_jobs_lease, tries_lost, and the primary keys of the jobs. It reads all leased rows.
SELECT o.leased_by AS holder, o.kind, NULL AS state, count(*) AS jobs
FROM :"schema".open_jobs AS o WHERE o.state = 'leased' AND o.leased_by = ANY ($1::text[])
GROUP BY 1, 2
UNION ALL
SELECT worker.holder, NULL, job.state, count(DISTINCT lost.job_id)
FROM unnest($1, $2::timestamptz[]) AS worker(holder, seen_at)
CROSS JOIN LATERAL (
    SELECT t.job_id FROM :"schema".tries AS t
    WHERE t.holder = worker.holder AND t.ended_at >= worker.seen_at AND t.ended IN ('lost', 'fenced')
    ORDER BY t.ended_at LIMIT $3::integer) AS lost
CROSS JOIN LATERAL (
    SELECT o.state FROM :"schema".open_jobs AS o WHERE o.id = lost.job_id
    UNION ALL
    SELECT e.state FROM :"schema".ended_jobs AS e WHERE e.id = lost.job_id
    LIMIT 1) AS job
GROUP BY 1, 3
