-- Extends the leases that are still valid and have not expired, and stores their jobs' progress.
-- It never waits for a lock, so that one locked row cannot delay the heartbeats of all other jobs.
-- Parameters: per lease, $ids uuid[] (ascending), $epochs bigint[], $lease_s float8[], $progress jsonb[] (null: keep),
--   $progress_steps integer[], $progress_after bytea[] (the steps without which the progress is not stored).
--   $holder text (null: any holder), $now timestamptz or null for the database's clock.
-- Rows: id and cancel_asked of each lease that was extended. If a lease was valid when the statement began but its row
--   is locked, cancel_asked is null: try again. A lease that is missing has been lost.
-- Locks: the rows, FOR NO KEY UPDATE SKIP LOCKED, which does not conflict with the writes of steps (record_steps.sql).
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql).
WITH given AS MATERIALIZED (
    SELECT g.id, g.epoch, g.lease_s, g.progress_step,
           CASE WHEN g.progress_after IS NULL OR :"schema".are_ended(g.id, g.progress_after) THEN g.progress END AS progress
    FROM unnest($ids::uuid[], $epochs::bigint[], $lease_s::double precision[], $progress::jsonb[],
                $progress_steps::integer[], $progress_after::bytea[])
         AS g(id, epoch, lease_s, progress, progress_step, progress_after)
), held AS MATERIALIZED (
    -- Read the clock after locking, so that an abandoned renewal which arrives late cannot shorten a newer lease.
    SELECT given.*, coalesce($now::timestamptz, clock_timestamp()) AS now
    FROM given CROSS JOIN LATERAL (
        SELECT FROM :"schema".open_jobs AS o
        WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce($holder::text, o.leased_by)
          -- Use the time of locking: once a lease has expired, a claim may have stopped counting it against a limit.
          AND o.lease_until > coalesce($now::timestamptz, clock_timestamp())
        FOR NO KEY UPDATE SKIP LOCKED
    ) AS locked
), renewed AS (
    UPDATE :"schema".open_jobs AS j
    SET lease_until = held.now + make_interval(secs => held.lease_s),
        heartbeat_at = held.now,
        progress = coalesce(held.progress, j.progress),
        progress_step = coalesce(CASE WHEN held.progress IS NOT NULL THEN held.progress_step END, j.progress_step)
    FROM held
    WHERE j.id BETWEEN held.id AND held.id
    RETURNING j.id, j.cancel_asked_at IS NOT NULL AS cancel_asked
)
SELECT renewed.id, renewed.cancel_asked FROM renewed
UNION ALL
SELECT passed.id, NULL
FROM (SELECT given.id, given.epoch FROM given WHERE given.id NOT IN (SELECT held.id FROM held)) AS passed
CROSS JOIN LATERAL (
    SELECT FROM :"schema".open_jobs AS o
    WHERE o.id = passed.id AND o.lease_epoch = passed.epoch AND :unindexed(o.state) = 'leased'
      AND o.leased_by = coalesce($holder::text, o.leased_by)
      AND o.lease_until > coalesce($now::timestamptz, clock_timestamp())
    LIMIT 1  -- Forces one lookup per id. As a plain join, it might scan the table.
) AS there
