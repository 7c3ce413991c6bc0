-- Finds since when a job waits for a worker that knows all its arguments.
-- Parameters: $1 id uuid.
-- Rows, at most one: unknown_since timestamptz.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT o.unknown_since FROM :"schema".open_jobs AS o WHERE o.id = $1::uuid AND o.unknown_since IS NOT NULL
