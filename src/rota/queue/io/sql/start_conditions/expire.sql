-- Ends up to 1,000 jobs that have not started by their deadline.
-- Parameters: $1 now timestamptz or null.
-- Rows: id, kind and batch_id of each job.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_expiry, open_jobs_pkey.
WITH ended AS (
    DELETE FROM :"schema".open_jobs AS j
    WHERE j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.expires_at <= coalesce($1::timestamptz, now()) AND o.started_at IS NULL AND :unindexed(o.state) = 'queued'
        ORDER BY o.expires_at LIMIT 1000 FOR UPDATE SKIP LOCKED))
    RETURNING j.*
)
INSERT INTO :"schema".ended_jobs (state, finished_at, run_after, tries, last_error, progress, :carried_columns)
SELECT 'expired', coalesce($1, now()), coalesce(own_run_after, parked_at, run_after), tries,
       'It did not start by its deadline', progress,
       :carried_columns
FROM ended
RETURNING id, kind, batch_id
