-- Deletes a chord with its parts.
-- Parameters: $1 id text.
-- Rows: none.
-- Locks: the rows.
-- Index: the primary keys.
DELETE FROM :"schema".celery_chords WHERE id = $1::text
