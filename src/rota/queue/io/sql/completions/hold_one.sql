-- Like hold.sql, for one job. It is used by a handler that completes its job in its own transaction, with any driver.
-- Parameters: $1 id text (a uuid), $2 epoch bigint, $3 holder text (null: any holder).
-- Rows: dedupe_key and dedupe_scope of the job; none if its lease was lost, cancellation was requested, or the row is
--   newer than the snapshot.
-- Locks: the row.
-- Index: open_jobs_pkey.
SELECT o.dedupe_key, o.dedupe_scope
FROM :"schema".open_jobs AS o
WHERE o.id = CAST(CAST($1 AS text) AS uuid) AND o.lease_epoch = CAST($2 AS bigint) AND :unindexed(o.state) = 'leased'
  AND o.leased_by = coalesce(CAST($3 AS text), o.leased_by) AND o.cancel_asked_at IS NULL
  AND (SELECT :"schema".can_move_job(CAST(CAST($1 AS text) AS uuid), CAST($2 AS bigint)))
FOR UPDATE
