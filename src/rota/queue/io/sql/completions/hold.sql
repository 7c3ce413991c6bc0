-- Locks the jobs whose leases are still valid, for a transaction that writes more than their completions.
-- Parameters: $1 ids uuid[] (ascending), $2 epochs bigint[], $3 holder text (null: any holder).
-- Rows: id, cancel_asked, dedupe_key and dedupe_scope for each valid lease.
-- Locks: the rows, in id order, like renew.sql and finish.sql.
-- Index: open_jobs_pkey, one lookup per id.
SELECT given.id, locked.cancel_asked_at IS NOT NULL AS cancel_asked, locked.dedupe_key, locked.dedupe_scope
FROM unnest($1::uuid[], $2::bigint[]) AS given(id, epoch) CROSS JOIN LATERAL (
    SELECT o.cancel_asked_at, o.dedupe_key, o.dedupe_scope FROM :"schema".open_jobs AS o
    WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased'
      AND o.leased_by = coalesce($3::text, o.leased_by)
    FOR UPDATE
) AS locked
