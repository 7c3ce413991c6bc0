-- Starts or continues the wait of leased jobs for a worker that knows all their arguments, fenced by epoch. A run that
-- has started ends the wait (release.sql, sweep.sql).
-- Parameters: $1 ids uuid[] (ascending), $2 epochs bigint[], $3 holder text (null: any holder), $4 now timestamptz or null.
-- Rows: id and waited_s float8 of each job whose lease is held.
-- Locks: the rows, in id order.
-- Index: open_jobs_pkey (for BETWEEN, see finish.sql).
WITH held AS MATERIALIZED (
    SELECT given.id, coalesce($4::timestamptz, now()) AS now
    FROM unnest($1::uuid[], $2::bigint[]) AS given(id, epoch) CROSS JOIN LATERAL (
        SELECT FROM :"schema".open_jobs AS o
        WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce($3::text, o.leased_by)
        FOR UPDATE
    ) AS locked
)
UPDATE :"schema".open_jobs AS j
SET unknown_since = coalesce(j.unknown_since, held.now)
FROM held
WHERE j.id BETWEEN held.id AND held.id
RETURNING j.id, extract(epoch FROM held.now - j.unknown_since)::double precision AS waited_s
