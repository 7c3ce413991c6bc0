-- Repairs timestamps that lie in the future because the database's clock was set back. Otherwise the leases of dead
-- workers, the starts counted by rate limits, and new jobs would all be stuck until the clock caught up. Each lease
-- restarts from now with its full length, and a live worker renews it as usual.
-- Parameters: $1 seconds that a timestamp may lie in the future float8, $2 now timestamptz or null.
-- Rows: one: leases bigint (restarted), due bigint (jobs enqueued without a delay that were made due again).
-- Locks: the rows, FOR UPDATE SKIP LOCKED. A row that its worker is writing needs no repair.
-- Index: open_jobs_lease (all leased rows), open_jobs_pkey (an id starts with the time of the enqueue).
WITH clock AS MATERIALIZED (
    SELECT coalesce($2::timestamptz, now()) AS now,
           coalesce($2::timestamptz, now()) + make_interval(secs => $1) AS ahead
), leased AS MATERIALIZED (
    SELECT o.id FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.place = 'worker' AND o.lease_until > (SELECT clock.ahead FROM clock)
      AND o.heartbeat_at > (SELECT clock.ahead FROM clock)
    FOR UPDATE SKIP LOCKED
), waiting AS MATERIALIZED (
    SELECT o.id FROM :"schema".open_jobs AS o
    WHERE o.id > (SELECT (:"schema".uuid_v7_head(clock.ahead, 0) || '0000000000000000')::uuid FROM clock)
      AND :unindexed(o.state) = 'queued' AND o.created_at > (SELECT clock.ahead FROM clock) AND o.run_after = o.created_at
    FOR UPDATE SKIP LOCKED
), held AS (
    UPDATE :"schema".open_jobs AS j
    SET lease_until = clock.now + (j.lease_until - j.heartbeat_at), heartbeat_at = clock.now, grace_until = NULL
    FROM clock WHERE j.id = ANY (ARRAY(SELECT leased.id FROM leased))
), due AS (
    UPDATE :"schema".open_jobs AS j
    SET run_after = clock.now
    FROM clock WHERE j.id = ANY (ARRAY(SELECT waiting.id FROM waiting))
), started AS (
    DELETE FROM :"schema".starts AS s USING clock WHERE s.slice_at > clock.ahead
), seen AS (
    UPDATE :"schema".servers AS s SET seen_at = clock.now FROM clock WHERE s.seen_at > clock.ahead
)
SELECT (SELECT count(*) FROM leased) AS leases, (SELECT count(*) FROM waiting) AS due
