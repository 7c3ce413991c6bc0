-- Stores the on_failure options of a worker for the trigger job_failed (schema/failures.sql). Also deletes
-- those of workers that have been gone for a day and hold no lease that a sweep could still fail.
-- Parameters: $1 holder text, $2 the on_failure kind by kind jsonb, $3 now timestamptz or null.
-- Rows: none.
-- Locks: the worker's own row; the deleted rows, FOR UPDATE SKIP LOCKED.
-- Index: failure_handlers_pkey; open_jobs_lease. Stale rows are found by a scan of the table, which is small.
WITH removed AS (
    DELETE FROM :"schema".failure_handlers AS h WHERE h.holder = ANY (ARRAY(
        SELECT stale.holder FROM :"schema".failure_handlers AS stale
        WHERE stale.seen_at < coalesce($3::timestamptz, now()) - interval '1 day' AND stale.holder <> $1
          AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.state = 'leased' AND o.leased_by = stale.holder)
        FOR UPDATE SKIP LOCKED))
)
INSERT INTO :"schema".failure_handlers (holder, kinds, seen_at)
VALUES ($1, $2::jsonb, coalesce($3::timestamptz, now()))
ON CONFLICT (holder) DO UPDATE SET kinds = EXCLUDED.kinds, seen_at = EXCLUDED.seen_at
