-- Ends the jobs whose successes are pending (defer_success.sql), and reports on one run.
-- Parameters: $1 id uuid, $2 epoch bigint.
-- Rows: one: needs_outcome boolean (the lease is held, and no success has committed).
-- Locks: as in apply_dependency_changes.sql.
-- Index: open_jobs_pkey, tries_pkey.
SELECT EXISTS (SELECT FROM :"schema".open_jobs AS o
               WHERE o.id = $1::uuid AND o.lease_epoch = $2::bigint AND :unindexed(o.state) = 'leased')
       AND NOT EXISTS (SELECT FROM :"schema".tries AS t WHERE t.job_id = $1 AND t.epoch = $2) AS needs_outcome
FROM :"schema".apply_left_dependency_changes()
