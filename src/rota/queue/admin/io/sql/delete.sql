-- Deletes ended jobs. Triggers delete their other rows. Forever and throttle keys outlive their job, as they do when
-- retention deletes it.
-- Parameters: $1 ids uuid[] of jobs that the transaction has locked (lock_jobs.sql).
-- Rows: id of each deleted job.
-- Locks: the jobs' other rows.
-- Index: the primary keys, one lookup per id regardless of statistics (for BETWEEN, see the queue's finish.sql).
DELETE FROM :"schema".ended_jobs AS e USING unnest($1::uuid[]) AS given(id)
WHERE e.id BETWEEN given.id AND given.id
RETURNING e.id
