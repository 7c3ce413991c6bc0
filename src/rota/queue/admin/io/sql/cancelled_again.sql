-- Finds the retried jobs that were cancelled again, as the retry committed, because a job in their `after` list did not
-- succeed. Such a job has never been claimed, so its epoch is 0.
-- Parameters: $1 ids uuid[] of jobs that were just retried.
-- Rows: id.
-- Locks: none.
-- Index: ended_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql).
SELECT e.id
FROM unnest($1::uuid[]) AS given(id) JOIN :"schema".ended_jobs AS e ON e.id BETWEEN given.id AND given.id
WHERE e.state = 'cancelled' AND e.lease_epoch = 0
