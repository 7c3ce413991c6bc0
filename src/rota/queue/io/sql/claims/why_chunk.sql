-- Finds out whether a due job of a chunk task waits for more jobs, by the rule of claim_chunks().
-- Parameters: $job_id uuid, $size integer, $wait_s float8, $now timestamptz or null.
-- Rows: one if it does: jobs bigint (that wait together), starts_in_s float8.
-- Locks: none.
-- Index: open_jobs_pkey, open_jobs_next.
SELECT together.jobs, date_part('epoch', together.ripens_at - :claim_time) AS starts_in_s
FROM (SELECT $size::integer AS size, make_interval(secs => $wait_s) AS wait) AS task
JOIN :"schema".open_jobs AS job ON job.id = $job_id AND job.state = 'queued' AND job.chunk_max IS NULL
CROSS JOIN LATERAL (
    SELECT count(*) AS jobs, :ripens_at(due) AS ripens_at, bool_or(due.id = job.id) AS has_job
    FROM (SELECT due.* FROM :"schema".queued_priorities(job.kind) AS level(priority) CROSS JOIN LATERAL (
              SELECT o.id, o.tenant, o.chunk_max, o.run_after, o.expires_at FROM :"schema".open_jobs AS o
              WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = job.kind AND o.priority = level.priority
                AND o.run_after <= :claim_time AND :may_claim(NULL, NULL, :claim_time)
              ORDER BY o.run_after, o.id LIMIT 5000) AS due
          LIMIT 5000) AS due
    WHERE due.tenant IS NOT DISTINCT FROM job.tenant AND due.chunk_max IS NULL
) AS together
WHERE together.has_job AND together.ripens_at > :claim_time
