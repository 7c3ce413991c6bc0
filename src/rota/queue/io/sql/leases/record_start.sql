-- Records, before a handler is called, how its job must be treated if the run is cut short. It is fenced by epoch, and
-- has no effect after unstart.sql. An at-most-once job is on its last try from here on.
-- Parameters: $1 id uuid, $2 epoch bigint, $3 holder text (null: any holder), $4 it must never start again boolean,
--   $5 it is the only suspect that its worker runs boolean.
-- Rows: id, if the handler may be called: the lease is held, and no other lease has started the job at most once.
-- Locks: the row.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs AS j
SET :start_terms($4::boolean),
    solo_epoch = CASE WHEN $5::boolean THEN j.lease_epoch END
WHERE j.id = $1::uuid AND j.lease_epoch = $2::bigint AND :unindexed(j.state) = 'leased'
  AND j.leased_by = coalesce($3::text, j.leased_by) AND :may_start(j)
RETURNING j.id
