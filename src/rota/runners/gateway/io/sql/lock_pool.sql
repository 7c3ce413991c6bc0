-- Serialises pool claims until the transaction ends, so that each claim counts the slots that the previous one took.
-- Parameters: none.
-- Rows: one, without a value.
-- Locks: a transaction-level advisory lock.
-- Index: none.
SELECT pg_advisory_xact_lock(hashtext(:'schema' || ' runner pool'))
