-- Sets the size of a chord's header, or adds to it.
-- Parameters: $1 id text, $2 size integer (null: keep), $3 added tasks integer.
-- Rows: none.
-- Locks: the chord.
-- Index: celery_chords_pkey.
INSERT INTO :"schema".celery_chords AS c (id, size, added) VALUES ($1::text, $2::integer, $3::integer)
ON CONFLICT (id) DO UPDATE SET size = coalesce($2, c.size), added = c.added + $3, changed_at = now()
