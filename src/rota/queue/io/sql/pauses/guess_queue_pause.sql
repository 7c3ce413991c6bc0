-- Copies the pause of a kind to the queue of that name, unless the kind is declared or the queue has its own pause.
-- Parameters: $1 name text.
-- Rows: none.
-- Locks: the row of the queue's pause.
-- Index: the primary keys.
INSERT INTO :"schema".queue_pauses AS q (name, note, paused_by, paused_at, until, guessed)
SELECT p.name, p.note, p.paused_by, p.paused_at, p.until, true FROM :"schema".pauses AS p
WHERE p.scope = 'kind' AND p.name = $1 AND NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d WHERE d.kind = $1)
ON CONFLICT (name) DO UPDATE
    SET note = EXCLUDED.note, paused_by = EXCLUDED.paused_by, paused_at = EXCLUDED.paused_at, until = EXCLUDED.until,
        guessed = true
    WHERE q.guessed OR q.until <= now()
