-- Refunds the rate limit for jobs that are released without having started. It clears started_at, so a lease is
-- refunded only once. It also withdraws the start of an at-most-once job (record_start.sql).
-- The jobs of a chunk have used one start, which is refunded only if all of them are given.
-- Parameters: $1 ids uuid[] (ascending), $2 epochs bigint[], $3 the rate's window in seconds float8 (0: no rate),
--   $4 holder text (null: any holder).
-- Rows: id of each job that was refunded.
-- Locks: the rows, in id order, and the slices in which they were counted.
-- Index: open_jobs_pkey (for BETWEEN, see finish.sql), starts_pkey.
WITH given AS MATERIALIZED (
    SELECT g.id, g.epoch FROM unnest($1::uuid[], $2::bigint[]) AS g(id, epoch)
), held AS MATERIALIZED (
    SELECT given.id, locked.kind, locked.call, locked.jobs,
           :"schema".slice_at(locked.started_at, nullif($3::float8, 0)) AS slice_at
    FROM given CROSS JOIN LATERAL (
        SELECT o.kind, o.started_at, :call_of(o) AS call, coalesce(o.chunk_size, 1) AS jobs
        FROM :"schema".open_jobs AS o
        WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce($4::text, o.leased_by)
          AND o.started_at IS NOT NULL
        FOR UPDATE
    ) AS locked
), taken_back AS (
    UPDATE :"schema".starts AS s
    SET jobs = greatest(s.jobs - counted.jobs, 0)
    FROM (SELECT kind, slice_at, count(*) AS jobs
          FROM (SELECT kind, slice_at FROM held GROUP BY kind, slice_at, call HAVING count(*) >= max(jobs)) AS unmade
          GROUP BY kind, slice_at ORDER BY kind, slice_at) AS counted
    WHERE s.kind = counted.kind AND s.slice_at = counted.slice_at
)
UPDATE :"schema".open_jobs AS j
SET started_at = NULL, once_epoch = nullif(j.once_epoch, j.lease_epoch)
FROM held
WHERE j.id BETWEEN held.id AND held.id
RETURNING j.id
