-- Returns the limits of a kind as a worker has last declared them.
-- Parameters: $1 kind text.
-- Rows: limits jsonb, or none if no worker has declared the kind.
-- Locks: none.
-- Index: declared_kinds_pkey.
SELECT d.limits FROM :"schema".declared_kinds AS d WHERE d.kind = $1
