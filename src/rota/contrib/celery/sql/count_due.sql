-- Counts the due jobs that name a queue.
-- Parameters: $1 queue text.
-- Rows: one: count.
-- Locks: none.
-- Index: open_jobs_queue.
SELECT count(*) FROM :"schema".open_jobs AS o WHERE o.queue = $1::text AND o.state = 'queued' AND o.run_after <= now()
