-- Requests the cancellation of leased runner jobs and notifies the gateways. The first request's reason is kept. Queued
-- jobs are only returned; the caller ends them.
-- Parameters: $1 ids uuid[] (ascending; null for all jobs of the execution), $2 execution_id text or null, $3 the
--   protocol's cancel reason text, $4 message text, $5 now timestamptz or null.
-- Rows: id, state (queued or leased), epoch of each open job among them.
-- Locks: the open_jobs rows in id order, then the runner_jobs rows.
-- Index: runner_jobs_pkey, runner_jobs_execution, open_jobs_pkey.
WITH asked AS MATERIALIZED (
    SELECT r.job_id AS id FROM :"schema".runner_jobs AS r WHERE r.job_id = ANY ($1::uuid[])
    UNION ALL
    SELECT r.job_id FROM :"schema".runner_jobs AS r WHERE $1 IS NULL AND r.execution_id = $2::text
    ORDER BY 1
), held AS MATERIALIZED (
    SELECT asked.id, locked.state, locked.lease_epoch
    FROM asked CROSS JOIN LATERAL (
        SELECT o.state, o.lease_epoch FROM :"schema".open_jobs AS o
        WHERE o.id = asked.id AND :unindexed(o.place) <> 'worker' FOR UPDATE
    ) AS locked
), marked AS (
    UPDATE :"schema".open_jobs AS j
    SET cancel_asked_at = coalesce(j.cancel_asked_at, $5::timestamptz, now()),
        last_error = CASE WHEN j.cancel_asked_at IS NULL THEN $4 ELSE j.last_error END
    FROM held WHERE j.id BETWEEN held.id AND held.id AND held.state = 'leased'
), facts AS (
    UPDATE :"schema".runner_jobs AS r SET cancel_reason = coalesce(r.cancel_reason, $3::text)
    FROM held WHERE r.job_id = held.id AND held.state = 'leased'
), notified AS (
    SELECT pg_notify(:'schema' || '_runners', 'cancel:' || held.id) FROM held WHERE held.state = 'leased'
)
SELECT held.id, held.state, held.lease_epoch AS epoch, (SELECT count(*) FROM notified) AS notified FROM held
