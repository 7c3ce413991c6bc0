-- Finds the jobs that a worker holds in the same chunks as the given ones.
-- Parameters: $1 holder text, $2 job ids uuid[].
-- Rows: id of each such job, including the given ones that are in a chunk.
-- Locks: none.
-- Index: open_jobs_lease. It reads all leased rows, which is acceptable because workers are rarely killed.
SELECT o.id
FROM :"schema".open_jobs AS o
WHERE o.state = 'leased' AND o.leased_by = $1
  AND o.chunk_id = ANY (ARRAY(SELECT j.chunk_id FROM :"schema".open_jobs AS j WHERE j.id = ANY ($2::uuid[])))
