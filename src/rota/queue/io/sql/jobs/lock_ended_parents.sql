-- Waits for the transactions that are committing children of these ended jobs. cancel.sql does so for open ones.
-- Parameters: $1 ids uuid[] (ascending).
-- Rows: one, with the number of jobs that were locked.
-- Locks: the rows, in id order.
-- Index: ended_jobs_pkey, one lookup per id regardless of statistics.
SELECT count(*) AS locked
FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
    SELECT FROM :"schema".ended_jobs AS e WHERE e.id = given.id FOR UPDATE
) AS job
