-- Checks whether a wait for a job would need the commit of the caller's own transaction.
-- Parameters: $1 id uuid.
-- Rows: one, if it would.
-- Locks: none.
-- Index: the primary keys.
SELECT true AS awaits WHERE :"schema".awaits_own_commit($1::uuid)
