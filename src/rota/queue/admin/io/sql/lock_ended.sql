-- Locks an ended job for a correction.
-- Parameters: $1 id uuid.
-- Rows: none, or one: id.
-- Locks: the row, until the transaction ends. No worker needs it.
-- Index: ended_jobs_pkey.
SELECT e.id FROM :"schema".ended_jobs AS e WHERE e.id = $1::uuid FOR UPDATE
