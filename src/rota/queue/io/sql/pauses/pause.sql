-- Pauses a kind, a tenant or the whole queue. Pausing again replaces the note and the end time.
-- Parameters: $scope text (kind|tenant|all), $name text (empty for all), $note text, $paused_by text, $for_s float8
--   (null: until resumed), $now timestamptz or null, $by_job uuid or null (the job that pauses its own tenant; the last
--   hundred of these are kept).
-- Rows: none.
-- Locks: the row of the pause, and the expired pauses, which are deleted.
-- Index: pauses_pkey; the table is small.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, statement_timestamp()) AS now
), over AS (
    DELETE FROM :"schema".pauses AS p USING clock WHERE p.until <= clock.now AND (p.scope, p.name) <> ($scope, $name)
)
INSERT INTO :"schema".pauses AS p (scope, name, note, paused_by, paused_at, until, job_ids)
SELECT $scope, $name, $note, $paused_by, clock.now, clock.now + make_interval(secs => $for_s),
       nullif(ARRAY[$by_job::uuid], '{NULL}')
FROM clock
ON CONFLICT (scope, name) DO UPDATE
    SET note = EXCLUDED.note, paused_by = EXCLUDED.paused_by, until = EXCLUDED.until,
        job_ids = CASE WHEN p.until <= EXCLUDED.paused_at THEN EXCLUDED.job_ids
                       ELSE (EXCLUDED.job_ids || array_remove(p.job_ids, $by_job))[:100] END,
        paused_at = CASE WHEN p.until <= EXCLUDED.paused_at THEN EXCLUDED.paused_at ELSE p.paused_at END
