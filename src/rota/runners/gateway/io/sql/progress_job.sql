-- Stores a runner's progress report, for display. Fenced by epoch. Does not renew the lease.
-- Parameters: $1 id uuid, $2 epoch bigint, $3 progress jsonb.
-- Rows: id; none if the lease is lost.
-- Locks: the row.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs AS j SET progress = $3
WHERE j.id = $1 AND j.lease_epoch = $2 AND :unindexed(j.state) = 'leased'
RETURNING j.id
