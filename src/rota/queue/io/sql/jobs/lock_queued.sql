-- Locks the queued ones of these jobs for an application's transaction, which must not lock a leased job.
-- Parameters: $1 ids uuid[], $2 wait for locked rows boolean.
-- Rows: id of each open job that was not locked.
-- Locks: the queued jobs, in id order.
-- Index: open_jobs_pkey.
SELECT unlocked.id FROM unnest(:"schema".lock_queued($1::uuid[], $2::boolean)) AS unlocked(id)
