-- Selects the kinds that any worker has declared.
-- Parameters: none.
-- Rows: kind.
-- Locks: none.
-- Index: none; this scans declared_kinds.
SELECT d.kind FROM :"schema".declared_kinds AS d
