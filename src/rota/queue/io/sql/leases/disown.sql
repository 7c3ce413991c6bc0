-- Expires the leases that a worker does not know it holds, because the response to its claim was lost. The next sweep
-- requeues them. The try is not counted, because the job never ran, and a chunk is not split.
-- Leases that have already expired are skipped, so repeating the statement does not subtract a second try. Leases
-- claimed after $3 are skipped too: the statement may arrive late on an abandoned connection, after the worker has
-- claimed more jobs.
-- If the lost claim has recorded a job's start (refill.sql), that is withdrawn, whenever the claim has arrived.
-- Parameters: $1 holder text, $2 the jobs that it knows uuid[], $3 latest claim time timestamptz (read earlier with
--   clock.sql; null: only the jobs of $5), $4 now timestamptz or null, $5 the numbers of the lost claims bigint[].
-- Rows: id of each such job.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_lease. It reads all leased rows, which is acceptable because responses are rarely lost.
UPDATE :"schema".open_jobs AS j
SET lease_until = coalesce($4::timestamptz, now()) - interval '1 microsecond',
    grace_until = coalesce($4::timestamptz, now()) - interval '1 microsecond',
    tries = greatest(j.tries - 1, 0), start_claim = NULL, chunk_size = NULL,
    once_epoch = CASE WHEN j.start_claim = ANY ($5::bigint[]) THEN NULL ELSE j.once_epoch END
WHERE j.id = ANY (ARRAY(
    SELECT o.id FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.leased_by = $1 AND o.id <> ALL ($2::uuid[])
      AND (o.started_at <= $3::timestamptz AND o.lease_until > coalesce($4::timestamptz, now())
           OR o.start_claim = ANY ($5))
    FOR UPDATE SKIP LOCKED))
RETURNING j.id
