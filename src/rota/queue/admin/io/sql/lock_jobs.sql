-- Locks open or ended jobs for an operator's action, without waiting, and returns the facts that decide the action.
-- Parameters: $1 ids uuid[], $2 the only tenant whose jobs may be changed text (null: any), $3 the open jobs that
--   must not be locked uuid[]. A leased one of these is returned like a locked job.
-- Rows, for each job that exists and is not another tenant's: id, owned boolean, and if the row was locked, state,
--   kind, dedupe_key, batch_id, finished_at and the booleans for_runner, due, may_still_run, parked and batch_open. The
--   state is null if another transaction has locked the row, or has moved it to the other table in the meantime.
-- Locks: the owned rows, FOR UPDATE SKIP LOCKED, until the transaction ends.
-- Index: the primary keys, one lookup per id regardless of statistics; batches_pkey.
WITH seen AS MATERIALIZED (
    SELECT given.id, job.open, $2::text IS NULL OR job.tenant IS NOT NULL AS owned
    FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
        SELECT o.tenant, true AS open FROM :"schema".open_jobs AS o WHERE o.id = given.id
        UNION ALL
        SELECT e.tenant, false FROM :"schema".ended_jobs AS e WHERE e.id = given.id
        LIMIT 1
    ) AS job
    WHERE $2 IS NULL OR job.tenant IS NULL OR job.tenant = $2
), locked AS MATERIALIZED (
    SELECT seen.id, job.* FROM seen CROSS JOIN LATERAL (
        SELECT o.state, o.kind, o.dedupe_key, o.place, o.batch_id, coalesce(o.set_aside_due, o.run_after) AS run_after,
               NULL::timestamptz AS finished_at, NULL::timestamptz AS runs_until, o.key_stage
        FROM :"schema".open_jobs AS o WHERE o.id = seen.id AND seen.open AND seen.owned AND seen.id <> ALL ($3::uuid[])
        FOR UPDATE SKIP LOCKED
    ) AS job
    UNION ALL
    SELECT seen.id, job.* FROM seen CROSS JOIN LATERAL (
        SELECT o.state, o.kind, o.dedupe_key, o.place, o.batch_id, o.run_after, NULL::timestamptz, NULL::timestamptz, o.key_stage
        FROM :"schema".open_jobs AS o
        WHERE o.id = seen.id AND seen.owned AND seen.id = ANY ($3) AND :unindexed(o.state) = 'leased' LIMIT 1
    ) AS job
    UNION ALL
    SELECT seen.id, job.* FROM seen CROSS JOIN LATERAL (
        SELECT e.state, e.kind, e.dedupe_key, e.place, e.batch_id, e.run_after, e.finished_at, e.runs_until, NULL
        FROM :"schema".ended_jobs AS e WHERE e.id = seen.id AND NOT seen.open AND seen.owned FOR UPDATE SKIP LOCKED
    ) AS job
)
SELECT seen.id, seen.owned, locked.state, locked.kind, locked.dedupe_key, locked.batch_id, locked.finished_at,
       locked.place <> 'worker' AS for_runner, locked.run_after <= now() AS due,
       (locked.runs_until > now()) IS TRUE AS may_still_run, (locked.key_stage <> 'admitted') IS TRUE AS parked,
       (SELECT b.ended_at IS NULL FROM :"schema".batches AS b WHERE b.id = locked.batch_id) IS TRUE AS batch_open
FROM seen LEFT JOIN locked ON locked.id = seen.id
