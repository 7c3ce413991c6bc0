-- Like pause.sql, for a queue.
-- Parameters: $1 queue text, $2 note text, $3 paused_by text, $4 for_s float8 (null: until resumed), $5 now timestamptz
--   or null.
-- Rows: none.
-- Locks: the row of the pause, and the expired pauses, which are deleted.
-- Index: queue_pauses_pkey; the table is small.
WITH clock AS MATERIALIZED (
    SELECT coalesce($5::timestamptz, now()) AS now
), over AS (
    DELETE FROM :"schema".queue_pauses AS p USING clock WHERE p.until <= clock.now AND p.name <> $1
)
INSERT INTO :"schema".queue_pauses AS p (name, note, paused_by, paused_at, until)
SELECT $1, $2, $3, clock.now, clock.now + make_interval(secs => $4) FROM clock
ON CONFLICT (name) DO UPDATE
    SET note = EXCLUDED.note, paused_by = EXCLUDED.paused_by, until = EXCLUDED.until, guessed = false,
        paused_at = CASE WHEN p.until <= EXCLUDED.paused_at THEN EXCLUDED.paused_at ELSE p.paused_at END
