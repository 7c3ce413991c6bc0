-- Records the starts of prefetched jobs, as record_start.sql does, and ends successful jobs in the same commit.
-- It leaves out a job that has been cancelled, paused or revoked since its claim, or has expired.
-- Parameters: per job $1 ids uuid[], $2 epochs bigint[], $3 it must never start again boolean[] and $4 its trace at the
--   claim text[] (a revocation changes it). Then $5 holder text, and for succeed_with_claim $6 ids uuid[] and $7 results
--   jsonb[].
-- Rows: one: started uuid[], ended uuid[].
-- Locks: the rows, FOR NO KEY UPDATE in id order.
-- Index: open_jobs_pkey.
WITH started AS (
    UPDATE :"schema".open_jobs AS j
    SET :start_terms(($3::boolean[])[array_position($1::uuid[], j.id)]), prefetch_epoch = NULL, started_at = now(),
        heartbeat_at = now()
    WHERE j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.id = ANY ($1::uuid[]) AND o.lease_epoch = ($2::bigint[])[array_position($1, o.id)]
          AND :unindexed(o.state) = 'leased' AND o.leased_by = $5::text AND :may_start(o) AND o.cancel_asked_at IS NULL
          AND o.trace IS NOT DISTINCT FROM ($4::text[])[array_position($1, o.id)] AND :may_claim(NULL, NULL, now())
          AND coalesce(o.expires_at > now(), true)
        ORDER BY o.id FOR NO KEY UPDATE))
    RETURNING j.id
)
SELECT ARRAY(SELECT id FROM started) AS started, coalesce(:"schema".succeed_with_claim($6, $7, $5), '{}') AS ended
