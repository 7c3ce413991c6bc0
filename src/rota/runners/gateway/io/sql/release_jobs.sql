-- Requeues runner jobs: after a rejected or unanswered offer, which does not use up a try, or after a failed try of a
-- one-shot job. The job is withheld for a while from the runner that rejected it. Fenced by epoch. A job whose
-- cancellation was requested is skipped; the caller ends it.
-- Parameters: $1 ids uuid[] (ascending), $2 epochs bigint[], $3 counted boolean[], $4 reasons text[], $5 rejecting
--   runners text[] (null if none), $6 seconds to withhold float8, $7 only if the lease has expired boolean, $8 whether
--   an accepted try is charged boolean[], $9 now timestamptz or null.
-- Rows: id of each requeued job.
-- Locks: the open_jobs rows in id order, then the runner_jobs and runner_sessions rows, and the lock of machines.sql.
-- Index: open_jobs_pkey (BETWEEN: see finish.sql of the queue), runner_jobs_pkey, runner_sessions_job.
WITH given AS MATERIALIZED (
    SELECT g.*, coalesce($9::timestamptz, now()) AS now
    FROM unnest($1::uuid[], $2::bigint[], $3::boolean[], $4::text[], $5::text[], $8::boolean[])
         AS g(id, epoch, counted, reason, rejected_by, charged)
), held AS MATERIALIZED (
    SELECT given.*, locked.place, locked.tenant, locked.kind
    FROM given CROSS JOIN LATERAL (
        SELECT o.place, o.tenant, o.kind FROM :"schema".open_jobs AS o
        WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased' AND :unindexed(o.place) <> 'worker'
          AND o.cancel_asked_at IS NULL AND NOT ($7::boolean AND o.lease_until >= given.now)
        FOR UPDATE
    ) AS locked
), back AS (
    UPDATE :"schema".open_jobs AS j
    SET state = 'queued', lease_until = NULL, last_error = held.reason,
        tries = CASE WHEN held.counted THEN j.tries ELSE greatest(j.tries - 1, 0) END
    FROM held WHERE j.id BETWEEN held.id AND held.id
), facts AS (
    UPDATE :"schema".runner_jobs AS r
    SET accepted_at = NULL, session_id = NULL, deadline_at = NULL,
        ran_before = r.ran_before OR held.charged AND r.accepted_at IS NOT NULL
    FROM held WHERE r.job_id = held.id
    RETURNING r.runtime_digest, r.fontset_version, r.output_bytes_max, held.place, held.tenant, held.kind,
              r.runner_id, r.execution_id, coalesce(r.work_key, '') AS call, held.counted, held.reason, held.now
), judged AS (
    -- The sort makes the calls wait until all jobs are locked.
    SELECT :"schema".machine_failed('runner', kind, runner_id, execution_id, call, reason, now)
    FROM facts WHERE counted ORDER BY reason
), closed AS (
    UPDATE :"schema".runner_sessions AS s SET closed_at = held.now, closed_reason = 'released'
    FROM held WHERE s.job_id = held.id AND s.closed_at IS NULL
), remembered AS (
    INSERT INTO :"schema".runner_rejections (job_id, runner_id, until)
    SELECT held.id, held.rejected_by, held.now + make_interval(secs => $6)
    FROM held WHERE held.rejected_by IS NOT NULL
    ON CONFLICT (job_id, runner_id) DO UPDATE SET until = EXCLUDED.until
), audited AS (
    INSERT INTO :"schema".runner_audit (at, org_id, event, runner_id, job_id, detail)
    SELECT held.now, held.tenant, 'job returned', held.rejected_by, held.id, held.reason FROM held
), notified AS (
    SELECT pg_notify(:'schema' || '_runners', 'job:' || json_build_array(
        f.place, f.tenant, f.kind, f.runtime_digest, f.fontset_version, f.output_bytes_max, 1))
    FROM facts AS f
    UNION ALL
    -- The session has no owner any more, so its former owner answers the requests that wait for its op.
    SELECT pg_notify(:'schema' || '_runners', 'moved:' || json_build_array(held.id, held.epoch, ''))
    FROM held WHERE held.counted
)
SELECT held.id, (SELECT count(*) FROM notified) AS notified, (SELECT count(*) FROM judged) FROM held
