-- Cancels jobs. A queued job ends at once. A leased job is marked and its worker notified; it ends when the worker
-- responds, or is swept after the grace period. Repeating the statement only repeats the notification. For runner jobs,
-- the gateways are notified.
-- A job that compensates is neither ended nor stopped. The first request is stored and makes it due, and a repeated one
-- changes nothing.
-- Parameters: $1 ids uuid[] (ascending), $2 reason text, $3 now timestamptz or null, $4 skip compensation boolean.
-- Rows: id, batch_id and state of each open job: cancelled, leased if the worker was notified, or the unchanged state
--   of a job that compensates.
-- Locks: the rows, in id order. Enqueues lock in key order, so pass either one id or rows that the transaction has
--   already locked (held_rows.sql).
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql).
WITH clock AS MATERIALIZED (
    -- An application's transaction may have begun long before its request.
    SELECT coalesce($3::timestamptz, now()) AS now, coalesce($3, statement_timestamp()) AS asked_at
), held AS MATERIALIZED (
    SELECT given.id, locked.state, locked.leased_by, locked.batch_id, locked.place, locked.compensates
    FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
        SELECT o.state, o.leased_by, o.batch_id, o.place, o.compensates IS TRUE AND NOT $4::boolean AS compensates
        FROM :"schema".open_jobs AS o WHERE o.id = given.id FOR UPDATE
    ) AS locked
), ended AS (
    DELETE FROM :"schema".open_jobs AS j USING held
    WHERE j.id BETWEEN held.id AND held.id AND held.state = 'queued' AND NOT held.compensates
    RETURNING j.*
), kept AS (
    INSERT INTO :"schema".ended_jobs (state, finished_at, run_after, tries, last_error, progress, progress_step, :carried_columns)
    SELECT 'cancelled', clock.now, coalesce(set_aside_due, run_after), tries, $2::text, progress, progress_step, :carried_columns
    FROM ended CROSS JOIN clock
), asked AS (
    UPDATE :"schema".open_jobs AS j
    SET cancel_asked_at = coalesce(j.cancel_asked_at, clock.asked_at),
        last_error = CASE WHEN j.cancel_asked_at IS NULL THEN $2 ELSE j.last_error END
    FROM held CROSS JOIN clock
    WHERE j.id BETWEEN held.id AND held.id AND held.state = 'leased' AND NOT held.compensates
    RETURNING j.leased_by
), requested AS (
    UPDATE :"schema".open_jobs AS j
    SET compensation_asked_at = clock.asked_at, compensation_epoch = j.lease_epoch, compensation_reason = $2,
        last_error = $2, run_after = least(j.run_after, clock.now)
    FROM held CROSS JOIN clock
    WHERE j.id BETWEEN held.id AND held.id AND held.compensates AND j.compensation_asked_at IS NULL
    RETURNING j.kind, j.state
), woken AS (
    SELECT :"schema".wake(array_agg(DISTINCT kind), $3) FROM requested WHERE state = 'queued' HAVING count(*) > 0
), notified AS (
    SELECT pg_notify(:'channel', '!' || leased_by) FROM (SELECT DISTINCT leased_by FROM asked) AS holder
    UNION ALL
    SELECT pg_notify(:'schema' || '_runners', CASE held.state WHEN 'queued' THEN 'ended:' ELSE 'cancel:' END || held.id)
    FROM held WHERE held.place <> 'worker'
)
SELECT held.id, held.batch_id,
       CASE WHEN held.state = 'queued' AND NOT held.compensates THEN 'cancelled' ELSE held.state END AS state,
       (SELECT count(*) FROM notified) + (SELECT count(*) FROM woken) AS notified
FROM held
