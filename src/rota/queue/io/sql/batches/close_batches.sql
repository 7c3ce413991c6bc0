-- Closes the batches that have no open job, and enqueues their follow-ups, exactly once per batch.
-- A worker runs this after it commits the completion of a job in a batch. If two workers complete the last two jobs at
-- the same time, at least one sees both completions, and the lock on the batch decides which adds the follow-up. In
-- case a worker dies in between, all workers also run it periodically for all open batches.
-- If the follow-up's payload is an object, it gets a field "batch" with id, jobs, done, failed, cancelled and expired.
-- Parameters: $1 ids uuid[] (null: any), $2 limit integer, $3 now timestamptz or null.
-- Rows: id and then_id (null: no follow-up) of each batch that was closed.
-- Locks: the batches, FOR UPDATE SKIP LOCKED. A transaction that has locked one is about to close it.
-- Index: batches_open or batches_pkey, then open_jobs_batch and ended_jobs_batch.
:close_batches($1, $2, $3)
RETURNING b.id, b.then_id
