-- Deletes the batches that were closed longer ago than the retention, and expired throttle keys. A batch is kept while
-- it has a job, or a follow-up that has not succeeded. Also deletes the failures of machines after a week.
-- Parameters: $1 keep_s float8, $2 limit for each table integer, $3 now timestamptz or null, $4 scan_s float8 (the
--   batches whose retention ended longer ago are not examined; null: all are).
-- Rows: one: removed bigint.
-- Locks: the removed rows, FOR UPDATE SKIP LOCKED.
-- Index: batches_ended, throttle_keys_until and machine_failures_age to find, the primary keys and batch indexes of the
--   jobs, and the primary keys to remove.
WITH clock AS MATERIALIZED (
    SELECT coalesce($3::timestamptz, now()) AS now
), batches AS (
    DELETE FROM :"schema".batches AS b WHERE b.id = ANY (ARRAY(
        SELECT old.id FROM :"schema".batches AS old
        WHERE old.ended_at IS NOT NULL AND old.ended_at < (SELECT clock.now FROM clock) - make_interval(secs => $1)
          AND old.ended_at >= coalesce((SELECT clock.now FROM clock) - make_interval(secs => $1 + $4::double precision),
                                       '-infinity')
          AND (SELECT j.state <> 'done' FROM (:job_by_id(jobs, old.then_id)) AS j) IS NOT TRUE
          AND (SELECT true FROM :"schema".jobs AS j WHERE j.batch_id = old.id LIMIT 1) IS NULL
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
