-- Like finish.sql, for one job. It is used for a completion that needs its own commit, and by a handler that completes
-- its job in its own transaction, with any driver. It stores no traceback, so failures go through finish.sql.
-- Parameters: $1 id text (a uuid), $2 epoch bigint, $3 outcome text (done|failed|cancelled), $4 error text, $5 result
--   jsonb, $6 progress jsonb, $7 also refuse if cancellation was requested or the row is newer than the snapshot
--   boolean, $8 now timestamptz or null, $9 value for tries.ended text (null: the outcome; done: store the try even
--   for a first run), $10 holder text (null: any holder), $11 notes on the result text.
-- Rows: id, state and batch_id of the job; none if the write was refused.
-- Locks: the row.
-- Index: open_jobs_pkey.
WITH ended AS (
    DELETE FROM :"schema".open_jobs AS j
    WHERE j.id = CAST(CAST($1 AS text) AS uuid) AND j.lease_epoch = CAST($2 AS bigint) AND :unindexed(j.state) = 'leased'
      AND j.leased_by = coalesce(CAST($10 AS text), j.leased_by)
      AND NOT (CAST($7 AS boolean) AND j.cancel_asked_at IS NOT NULL)
      AND (SELECT CASE WHEN CAST($7 AS boolean)
                       THEN :"schema".can_move_job(CAST(CAST($1 AS text) AS uuid), CAST($2 AS bigint)) ELSE true END)
    RETURNING j.*
), tried AS (
    INSERT INTO :"schema".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error)
    SELECT id, lease_epoch, started_at, heartbeat_at, coalesce(CAST($8 AS timestamptz), now()), leased_by,
           coalesce(CAST($9 AS text), CAST($3 AS text)), CAST($4 AS text)
    FROM ended
    WHERE started_at IS NOT NULL AND (lease_epoch > 1 OR CAST($3 AS text) <> 'done' OR CAST($9 AS text) = 'done')
)
INSERT INTO :"schema".ended_jobs AS e
    (state, finished_at, run_after, tries, last_error, progress, result, result_notes, :carried_columns)
SELECT CAST($3 AS text), coalesce(CAST($8 AS timestamptz), now()), run_after, tries,
       coalesce(CAST($4 AS text), last_error), coalesce(CAST(CAST($6 AS text) AS jsonb), progress),
       CAST(CAST($5 AS text) AS jsonb), CAST($11 AS text), :carried_columns
FROM ended
RETURNING e.id, e.state, e.batch_id
