-- Deletes a batch of ended runner jobs whose retention has passed, with their runner_jobs and runner_sessions rows.
-- Keeps jobs whose usage is not recorded yet, and leaves kinds with their own retention rule to the workers.
-- Parameters: $1 retention in seconds float8, $2 retention of failed jobs float8 (null: keep them), $3 limit integer,
--   $4 now timestamptz or null.
-- Rows: one: removed (the number of deleted jobs).
-- Locks: the deleted rows, FOR UPDATE SKIP LOCKED, so that replicas work on different rows.
-- Index: runner_jobs_pkey (ids are in time order, so newer jobs are not scanned), ended_jobs_pkey, runner_sessions_job,
--   retention_periods_pkey, open_jobs_pkey.
WITH clock AS MATERIALIZED (
    SELECT coalesce($4::timestamptz, now()) AS now
), before AS MATERIALIZED (
    SELECT clock.now - make_interval(secs => $1) AS ended,
           clock.now - make_interval(secs => CASE WHEN $2::double precision < $1 THEN $1 ELSE $2 END) AS failed,
           (lpad(to_hex((extract(epoch FROM clock.now - make_interval(secs => $1)) * 1000)::bigint), 12, '0')
            || repeat('0', 20))::uuid AS id
    FROM clock
), old AS MATERIALIZED (
    SELECT e.id FROM before CROSS JOIN :"schema".runner_jobs AS r JOIN :"schema".ended_jobs AS e ON e.id = r.job_id
    WHERE r.job_id < (SELECT before.id FROM before) AND r.usage_recorded
      AND e.finished_at < CASE e.state WHEN 'failed' THEN before.failed ELSE before.ended END
      AND NOT EXISTS (SELECT FROM :"schema".retention_periods AS k WHERE k.setting = 'keep_days' AND k.kind = e.kind)
      AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS x  -- charged_work.sql still needs it
                      WHERE x.id = r.execution_job AND r.work_key IS NOT NULL AND r.price > 0
                        AND r.accepted_at IS NOT NULL AND r.execution_epoch > coalesce(x.again_epoch, 0))
    ORDER BY r.job_id LIMIT $3
    FOR UPDATE OF e SKIP LOCKED
), removed AS (
    DELETE FROM :"schema".ended_jobs AS e USING old WHERE e.id = old.id RETURNING e.id
), facts AS (
    DELETE FROM :"schema".runner_jobs AS r USING removed WHERE r.job_id = removed.id
), sessions AS (
    DELETE FROM :"schema".runner_sessions AS s USING removed WHERE s.job_id = removed.id
)
SELECT count(*) AS removed FROM removed
