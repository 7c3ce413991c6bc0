-- Renews the leases listed in heartbeats, if their epoch is current and they have not expired. Never waits for a row
-- lock, so that one locked job cannot delay the heartbeats of other runners.
-- Parameters: $1 ids uuid[] (ascending), $2 epochs bigint[], $3 runners text[], $4 lease_s float8, $5 now timestamptz
--   or null.
-- Rows: id, cancel_asked of each renewed lease. cancel_asked is null if the lease was valid when the statement began
--   but another transaction has locked its row: try again. Leases that are missing from the result are lost.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (BETWEEN: see finish.sql of the queue).
WITH given AS MATERIALIZED (
    SELECT g.id, g.epoch, 'runner:' || g.runner_id AS holder
    FROM unnest($1::uuid[], $2::bigint[], $3::text[]) AS g(id, epoch, runner_id)
), held AS MATERIALIZED (
    SELECT given.id
    FROM given CROSS JOIN LATERAL (
        SELECT FROM :"schema".open_jobs AS o
        WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = given.holder
          AND o.lease_until > coalesce($5::timestamptz, clock_timestamp())
        FOR UPDATE SKIP LOCKED
    ) AS locked
), renewed AS (
    UPDATE :"schema".open_jobs AS j
    SET lease_until = coalesce($5::timestamptz, now()) + make_interval(secs => $4),
        heartbeat_at = coalesce($5::timestamptz, now())
    FROM held WHERE j.id BETWEEN held.id AND held.id
    RETURNING j.id, j.cancel_asked_at IS NOT NULL AS cancel_asked
)
SELECT renewed.id, renewed.cancel_asked FROM renewed
UNION ALL
SELECT passed.id, NULL
FROM (SELECT given.* FROM given WHERE given.id NOT IN (SELECT held.id FROM held)) AS passed
CROSS JOIN LATERAL (
    SELECT FROM :"schema".open_jobs AS o
    WHERE o.id = passed.id AND o.lease_epoch = passed.epoch AND :unindexed(o.state) = 'leased'
      AND o.leased_by = passed.holder
      AND o.lease_until > coalesce($5::timestamptz, clock_timestamp())
    LIMIT 1  -- forces one lookup per id; a join might scan the table
) AS there
