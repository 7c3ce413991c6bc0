-- Locks the row of one lease that still holds (I3), as hold.sql does for many: for a handler that ends its job in its own
-- transaction, on a connection of any library.
-- Parameters: $1 id text (a uuid), $2 epoch bigint, $3 holder text (null: whoever holds it).
-- Rows: dedupe_key, dedupe_scope of the job; none if its lease is lost, or a cancel was asked for.
-- Locks: the row.
-- Index: open_jobs_pkey.
SELECT o.dedupe_key, o.dedupe_scope
FROM :"schema".open_jobs AS o
WHERE o.id = CAST(CAST($1 AS text) AS uuid) AND o.lease_epoch = CAST($2 AS bigint) AND o.state || '' = 'leased'
  AND o.leased_by = coalesce(CAST($3 AS text), o.leased_by) AND o.cancel_asked_at IS NULL
FOR UPDATE
