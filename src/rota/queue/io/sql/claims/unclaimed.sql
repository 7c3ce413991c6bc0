-- Counts the due, unclaimed jobs of these kinds that are ahead of a job: those with a higher priority and, if the job
-- is itself queued, those with the same priority that were due earlier.
-- Parameters: $job_id uuid, $kinds text[], $most jobs to count integer, $now timestamptz or null.
-- Rows: kind and unclaimed bigint for each kind with such jobs; none if the job has ended or does not exist.
-- Locks: none.
-- Index: open_jobs_pkey, open_jobs_next.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, now()) AS now
), job AS MATERIALIZED (
    SELECT o.id, o.priority, o.run_after, o.state FROM :"schema".open_jobs AS o WHERE o.id = $job_id
)
SELECT before.kind, count(*) AS unclaimed
FROM (
    SELECT o.kind
    FROM job CROSS JOIN clock CROSS JOIN :"schema".open_jobs AS o
    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = ANY ($kinds) AND o.run_after <= clock.now
      AND (o.priority > job.priority
           OR job.state = 'queued' AND o.priority = job.priority AND (o.run_after, o.id) < (job.run_after, job.id))
    LIMIT $most
) AS before
GROUP BY before.kind
