-- Finds the retried jobs that their `after` has cancelled again. That happens when the retry commits.
-- Parameters: $1 ids uuid[] of jobs that were just retried.
-- Rows: id.
-- Locks: none.
-- Index: ended_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql).
SELECT e.id
FROM unnest($1::uuid[]) AS given(id) JOIN :"schema".ended_jobs AS e ON e.id BETWEEN given.id AND given.id
WHERE e.state = 'cancelled' AND e.lease_epoch = 0
