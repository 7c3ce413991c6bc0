-- Stores the outcome of a task in a chord's header. A task that returns again replaces it, and counts once.
-- Parameters: $1 chord text, $2 task text, $3 group_index integer or null, $4 value bytea.
-- Rows: one: run, is_complete.
-- Locks: the part, then the chord.
-- Index: the primary keys.
WITH added AS (
    INSERT INTO :"schema".celery_chord_parts (chord_id, task_id, group_index, value)
    VALUES ($1::text, $2::text, $3::integer, $4::bytea)
    ON CONFLICT DO NOTHING RETURNING task_id
), replaced AS (
    UPDATE :"schema".celery_chord_parts SET value = $4 WHERE chord_id = $1 AND task_id = $2
)
INSERT INTO :"schema".celery_chords AS c (id, returned) SELECT $1, count(*) FROM added
ON CONFLICT (id) DO UPDATE SET returned = c.returned + excluded.returned, changed_at = now()
RETURNING c.run, c.returned >= c.size + c.added AS is_complete
