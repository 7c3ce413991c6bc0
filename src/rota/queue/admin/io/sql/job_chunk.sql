-- Returns how an open job of a chunk task shares its calls.
-- Parameters: $1 id uuid.
-- Rows: one if the job is open: chunk_size integer (null unless it is running), chunk_max integer.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT CASE WHEN o.state = 'leased' THEN o.chunk_size END AS chunk_size, o.chunk_max
FROM :"schema".open_jobs AS o WHERE o.id = $1
