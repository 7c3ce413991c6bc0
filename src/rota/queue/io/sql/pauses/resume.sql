-- Removes a pause.
-- Parameters: $1 scope text, $2 name text, $3 now timestamptz or null.
-- Rows: one if the pause was in effect: scope, name, note, paused_by, paused_at, until.
-- Locks: the removed row.
-- Index: pauses_pkey, queue_pauses_pkey.
WITH other AS (
    DELETE FROM :"schema".pauses AS p WHERE p.scope = $1 AND p.name = $2
    RETURNING p.scope, p.name, p.note, p.paused_by, p.paused_at, p.until
), queue AS (
    DELETE FROM :"schema".queue_pauses AS p WHERE $1 = 'queue' AND p.name = $2
    RETURNING $1, p.name, p.note, p.paused_by, p.paused_at, p.until
)
SELECT * FROM (SELECT * FROM other UNION ALL SELECT * FROM queue) AS removed
WHERE removed.until IS NULL OR removed.until > coalesce($3::timestamptz, now())
