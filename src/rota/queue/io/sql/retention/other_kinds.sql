-- Selects the kinds that other workers have declared.
-- Parameters: $1 this worker's kinds text[].
-- Rows: kind.
-- Locks: none.
-- Index: none; this scans declared_kinds.
SELECT d.kind FROM :"schema".declared_kinds AS d WHERE d.kind <> ALL ($1::text[])
