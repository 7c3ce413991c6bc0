-- Returns the kinds of Django's tasks, which have one for each backend and queue.
-- Parameters: $1 the tasks' paths text[].
-- Rows: kind text.
-- Locks: none.
-- Index: none; declared_kinds has one row for each kind.
SELECT d.kind FROM :"schema".declared_kinds AS d WHERE d.signature ->> 'task' = ANY ($1::text[]) ORDER BY d.kind
