-- Removes a pause. A guessed pause of a queue takes that of the kind with it.
-- Parameters: $1 scope text, $2 name text, $3 now timestamptz or null.
-- Rows: one if the pause was in effect: scope, name, note, paused_by, paused_at, until.
-- Locks: the removed row.
-- Index: pauses_pkey, queue_pauses_pkey.
WITH other AS (
    DELETE FROM :"schema".pauses AS p
    WHERE p.name = $2 AND (p.scope = $1 OR p.scope = 'kind' AND $1 = 'queue'
                           AND (SELECT q.guessed FROM :"schema".queue_pauses AS q WHERE q.name = $2))
    RETURNING p.scope, p.name, p.note, p.paused_by, p.paused_at, p.until
), queue AS (
    DELETE FROM :"schema".queue_pauses AS p WHERE $1 = 'queue' AND p.name = $2
    RETURNING $1, p.name, p.note, p.paused_by, p.paused_at, p.until
)
SELECT * FROM (SELECT * FROM other WHERE other.scope = $1 UNION ALL SELECT * FROM queue) AS removed
WHERE removed.until IS NULL OR removed.until > coalesce($3::timestamptz, now())
