-- Returns the parameters of tasks, as their workers have declared them.
-- Parameters: $1 kinds text[] (null: all).
-- Rows: kind text, signature text (see rota.queue.payloads.signatures).
-- Locks: none.
-- Index: none; declared_kinds has one row for each kind.
SELECT d.kind, d.signature::text FROM :"schema".declared_kinds AS d
WHERE d.signature IS NOT NULL AND ($1::text[] IS NULL OR d.kind = ANY ($1))
