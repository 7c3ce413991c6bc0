-- Follows the waits of a job through other queued jobs, to search for a cycle.
-- Parameters: $1 id uuid, $2 limit integer.
-- Rows, the nearest first: job_id, and awaited_id of a job that it waits for and that waits for another one.
-- Locks: none.
-- Index: dependencies_open, open_jobs_pkey.
WITH RECURSIVE edge(job_id, awaited_id) AS (
    SELECT NULL::uuid, $1::uuid
    UNION
    SELECT d.job_id, d.awaited_id FROM edge CROSS JOIN LATERAL (
        SELECT d.job_id, d.awaited_id FROM :"schema".dependencies AS d
        WHERE d.job_id = edge.awaited_id AND d.state IS NULL AND d.type <> 'spawn'
          AND (SELECT true FROM :"schema".dependencies AS further
               WHERE further.job_id = d.awaited_id AND further.state IS NULL AND further.type <> 'spawn' LIMIT 1)
          AND (SELECT o.state = 'queued' FROM :"schema".open_jobs AS o WHERE o.id = d.awaited_id)
        OFFSET 0
    ) AS d
)
SELECT edge.job_id, edge.awaited_id FROM edge WHERE edge.job_id IS NOT NULL LIMIT $2::integer
