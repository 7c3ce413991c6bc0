-- Changes the priority, the due time or the queue of queued jobs.
-- Parameters: $1 ids uuid[] (ascending), $2 priority integer (null: keep), $3 run_after timestamptz (null: keep),
--   $4 delay_s float8 from now, instead of run_after (null: none), $5 queue text (null: keep), $6 now timestamptz or null.
-- Rows: id and state of each open job. A leased job is left unchanged. Runner jobs and deliveries get no queue.
-- Locks: the rows, as in cancel.sql. It sends a NOTIFY at commit if a job is due and a worker is idle.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql).
WITH clock AS MATERIALIZED (
    SELECT coalesce($6::timestamptz, statement_timestamp()) AS now
), held AS MATERIALIZED (
    SELECT given.id, locked.state
    FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
        SELECT o.state FROM :"schema".open_jobs AS o WHERE o.id = given.id FOR UPDATE
    ) AS locked
), moved AS (
    UPDATE :"schema".open_jobs AS j
    SET priority = coalesce($2::integer, j.priority),
        -- A deadline that was given as a duration counts from the new start time, if that is later.
        expires_at = CASE WHEN j.expires_at IS NOT NULL THEN least('9998-12-31 00:00+00', greatest(
            j.expires_at, coalesce(clock.now + make_interval(secs => $4::double precision), $3::timestamptz)
                          + make_interval(secs => j.expires_s))) END,
        queue = CASE WHEN j.place = 'worker' AND j.kind <> 'rota.webhook' THEN coalesce($5::text, j.queue) END,
        run_after = coalesce(clock.now + make_interval(secs => $4::double precision), $3::timestamptz, j.run_after)
    FROM held CROSS JOIN clock
    WHERE j.id BETWEEN held.id AND held.id AND held.state = 'queued'
    RETURNING j.kind, j.run_after <= clock.now AS due
), woken AS (
    SELECT :"schema".wake(array_agg(moved.kind)) FROM moved WHERE moved.due HAVING count(*) > 0
)
SELECT held.id, held.state, (SELECT count(*) FROM woken) AS woken FROM held
