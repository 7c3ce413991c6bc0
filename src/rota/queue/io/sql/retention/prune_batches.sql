-- Deletes the batches that were closed longer ago than the retention, and expired throttle keys. A batch is kept while
-- its follow-up is open. Also deletes the failures of machines after a week.
-- Parameters: $1 keep_s float8, $2 limit for each table integer, $3 now timestamptz or null.
-- Rows: one: removed bigint.
-- Locks: the removed rows, FOR UPDATE SKIP LOCKED.
-- Index: batches_ended, throttle_keys_until and machine_failures_age to find, open_jobs_pkey, and the primary keys to
--   remove.
WITH clock AS MATERIALIZED (
    SELECT coalesce($3::timestamptz, now()) AS now
), batches AS (
    DELETE FROM :"schema".batches AS b WHERE b.id = ANY (ARRAY(
        SELECT old.id FROM :"schema".batches AS old
        WHERE old.ended_at IS NOT NULL AND old.ended_at < (SELECT clock.now FROM clock) - make_interval(secs => $1)
          AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = old.then_id) IS NULL
        LIMIT $2 FOR UPDATE SKIP LOCKED))
    RETURNING 1
), windows AS (
    DELETE FROM :"schema".throttle_keys AS t WHERE t.dedupe_key = ANY (ARRAY(
        SELECT old.dedupe_key FROM :"schema".throttle_keys AS old
        WHERE old.until < (SELECT clock.now FROM clock)
        LIMIT $2 FOR UPDATE SKIP LOCKED))
    RETURNING 1
), failures AS (
    DELETE FROM :"schema".machine_failures WHERE ctid = ANY (ARRAY(
        SELECT old.ctid FROM :"schema".machine_failures AS old
        WHERE old.failed_at < (SELECT clock.now FROM clock) - interval '7 days' LIMIT $2 FOR UPDATE SKIP LOCKED))
    RETURNING 1
), machines AS (
    DELETE FROM :"schema".failing_machines WHERE ctid = ANY (ARRAY(
        SELECT old.ctid FROM :"schema".failing_machines AS old
        WHERE old.failed_at < (SELECT clock.now FROM clock) - interval '7 days' LIMIT $2 FOR UPDATE SKIP LOCKED))
)
SELECT (SELECT count(*) FROM batches) + (SELECT count(*) FROM windows) + (SELECT count(*) FROM failures) AS removed
