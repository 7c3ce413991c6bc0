-- Returns the names of a job's latest signals that no wait has received.
-- Parameters: $1 id uuid, $2 limit integer.
-- Rows, newest first: name.
-- Locks: none.
-- Index: steps_pkey.
SELECT s.name FROM :"schema".steps AS s WHERE s.job_id = $1::uuid AND s.number IS NULL
ORDER BY s.ended_at DESC, s.name LIMIT $2::integer
