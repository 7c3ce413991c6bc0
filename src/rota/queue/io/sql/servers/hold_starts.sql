-- Makes starting workers take turns, so that each finds the row of the one before it.
-- Parameters: none.
-- Rows: one, without content.
-- Locks: an advisory lock, until the transaction ends.
-- Index: none.
SELECT pg_advisory_xact_lock(hashtextextended(:'schema' || ' worker starts', 0))
