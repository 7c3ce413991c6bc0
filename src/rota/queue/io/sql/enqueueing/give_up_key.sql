-- Removes the queued-scope key of a running job, as record_steps.sql does, fenced by epoch.
-- Parameters: $1 job id uuid, $2 epoch bigint, $3 holder text (null: any holder).
-- Rows: none.
-- Locks: the job, if it has such a key.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs AS j SET dedupe_key = NULL, dedupe_scope = NULL
WHERE j.id = $1::uuid AND j.lease_epoch = $2::bigint AND :unindexed(j.state) = 'leased'
  AND j.leased_by = coalesce($3::text, j.leased_by) AND :unindexed(j.dedupe_scope) = 'queued'
