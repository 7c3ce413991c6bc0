-- Returns the steps at which these jobs are suspended, or their `after`, for those that are queued and not due.
-- The `after` of a job that has started is the duplicate to which it has left its work, if there is one.
-- Parameters: $1 ids uuid[], $2 now timestamptz or null.
-- Rows, in the order of each job's steps: job_id, type (of the step, or after), name (for a receive, its topic),
--   since, due_at, jobs bigint and
--   jobs_open bigint (for join and after), tries, error, is_over boolean (the event has happened), is_unmoved boolean
--   (the job's run_after is still the one that the wait gave it), has_changes boolean (a worker has yet to apply
--   changes of dependencies).
-- Locks: none.
-- Index: the primary keys.
WITH clock AS MATERIALIZED (
    SELECT coalesce($2::timestamptz, now()) AS now, :never::timestamptz AS never
), job AS MATERIALIZED (
    SELECT j.* FROM unnest($1::uuid[]) AS given(id) CROSS JOIN clock CROSS JOIN LATERAL (
        SELECT j.id, j.state, j.lease_epoch, j.run_after, j.created_at, j.key_stage
        FROM (:job_by_id(jobs, given.id)) AS j
    ) AS j
    WHERE j.state = 'queued' AND j.run_after > clock.now AND j.key_stage IS NULL
)
SELECT job.id AS job_id, wait.type, wait.name, wait.since, nullif(wait.due_at, clock.never) AS due_at, awaited.jobs,
       awaited.jobs_open, wait.tries, wait.error,
       wait.state <> 'waiting' OR (wait.due_at <= clock.now) IS TRUE
           OR wait.type IN ('join', 'after') AND awaited.jobs_open = 0 AS is_over,
       (job.run_after IN (clock.never, wait.due_at)) IS TRUE AS is_unmoved,
       (SELECT :"schema".has_dependency_changes()) AS has_changes
FROM job CROSS JOIN clock CROSS JOIN LATERAL (
    SELECT s.number, s.type, coalesce(s.topic, s.name) AS name, s.state, s.started_at AS since, s.due_at, s.tries,
           left(s.error, 2000) AS error
    FROM :"schema".steps AS s WHERE s.job_id = job.id AND job.lease_epoch > 0 AND s.suspended_epoch = job.lease_epoch
    UNION ALL
    SELECT 0, 'after', NULL, 'waiting', job.created_at, NULL, 0, NULL
    WHERE job.run_after = clock.never
) AS wait CROSS JOIN LATERAL (
    SELECT count(*) AS jobs, count(*) FILTER (WHERE d.state IS NULL) AS jobs_open FROM :"schema".dependencies AS d
    WHERE wait.type IN ('join', 'after') AND d.job_id = job.id AND d.step = coalesce(wait.name, '')
      AND (wait.type = 'join' OR job.lease_epoch = 0 OR d.type = 'duplicate')
) AS awaited
WHERE wait.type <> 'after' OR awaited.jobs > 0
ORDER BY job.id, wait.number
