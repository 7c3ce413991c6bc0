-- Returns how long the lease of a runner job remains valid.
-- Parameters: $1 id uuid, $2 now timestamptz or null.
-- Rows: left_s float8, which is negative after the expiry; none if the job is not leased.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT extract(epoch FROM o.lease_until - coalesce($2::timestamptz, now()))::double precision AS left_s
FROM :"schema".open_jobs AS o WHERE o.id = $1 AND :unindexed(o.state) = 'leased'
