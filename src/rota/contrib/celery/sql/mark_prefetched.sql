-- Records that leased jobs wait for a free slot in Celery's worker, so that sweep.sql counts no try for them.
-- It withdraws a start that their claim has recorded.
-- Parameters: $1 ids uuid[], $2 holder text.
-- Rows: id of each marked job.
-- Locks: the rows, FOR NO KEY UPDATE SKIP LOCKED.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs AS j SET prefetch_epoch = j.lease_epoch, once_epoch = nullif(j.once_epoch, j.lease_epoch)
WHERE j.id = ANY (ARRAY(
    SELECT o.id FROM :"schema".open_jobs AS o
    WHERE o.id = ANY ($1::uuid[]) AND :unindexed(o.state) = 'leased' AND o.leased_by = $2::text FOR NO KEY UPDATE SKIP LOCKED))
RETURNING j.id
