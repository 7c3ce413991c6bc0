-- Records that the worker of running jobs is shutting down, so that sweep.sql counts no try if it is then killed.
-- Parameters: $1 holder text, $2 kinds text[].
-- Rows: none.
-- Locks: the rows, FOR NO KEY UPDATE in id order.
-- Index: open_jobs_lease to find, open_jobs_pkey to write.
UPDATE :"schema".open_jobs AS j SET interrupted_epoch = j.lease_epoch
WHERE j.id = ANY (ARRAY(
    SELECT o.id FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.place = 'worker' AND o.leased_by = $1::text AND :unindexed(o.kind) = ANY ($2::text[])
      AND o.once_epoch IS NULL AND o.prefetch_epoch IS DISTINCT FROM o.lease_epoch
    ORDER BY o.id FOR NO KEY UPDATE))
