-- Counts the waiting jobs by the first event that each waits for, among a bounded number of jobs that are not due.
-- Parameters: $1 most jobs to examine integer.
-- Rows: type (of the step, or after; null for a job that only has a start time), jobs bigint.
-- Locks: none.
-- Index: open_jobs_next, steps_pkey. Without any steps and dependencies, it reads no job.
SELECT CASE WHEN o.own_run_after IS NOT NULL THEN 'after'
            WHEN o.lease_epoch > 0 THEN (SELECT s.type FROM :"schema".steps AS s
                                         WHERE s.job_id = o.id AND s.suspended_epoch = o.lease_epoch
                                         ORDER BY s.number LIMIT 1) END AS type,
       count(*) AS jobs
FROM (SELECT o.id, o.lease_epoch, o.own_run_after FROM :"schema".open_jobs AS o
      WHERE o.state = 'queued' AND o.place = 'worker' AND o.run_after > now() AND o.key_stage IS NULL
        AND o.set_aside_due IS NULL
        AND (EXISTS (SELECT FROM :"schema".steps) OR EXISTS (SELECT FROM :"schema".dependencies))
      LIMIT $1::integer) AS o
GROUP BY 1
