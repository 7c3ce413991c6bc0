-- Ends jobs as done, failed or cancelled, fenced by epoch. It runs for every job with a result, so it has no logic for
-- requeueing: that is in release.sql. A job that succeeds on its first run gets no row in tries.
-- Parameters: $1 ids uuid[] (ascending), $2 epochs bigint[], $3 outcomes text[] (done|failed|cancelled), $4 errors
--   text[], $5 results jsonb[], $6 progress jsonb[], $7 now timestamptz or null, $8 values for tries.ended text[],
--   $9 holder text (null: any holder), and for failed tries $10 error classes text[], $11 causes text[] and
--   $12 tracebacks text[]; $13 notes on the results text[]; for jobs without success $14 the steps of the progress
--   integer[], $15 the failed steps text[] and $16 the undo jobs text[] (ids with commas). A null array means the default
--   for all jobs: done, no error, no result, the stored progress, and the outcome as tries.ended.
-- Rows: id, state and batch_id of each job that was written. A job is missing if its lease was lost.
-- Locks: the rows, in id order, like renew.sql and release.sql.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics.
WITH given AS MATERIALIZED (
    SELECT g.id, g.epoch, coalesce(g.outcome, 'done') AS outcome, g.error, g.result, g.progress AS moved, g.how,
           g.error_class, g.cause, g.traceback, g.result_notes, g.moved_step, g.failed_step, g.undo_jobs
    FROM unnest($1::uuid[], $2::bigint[], $3::text[], $4::text[], $5::jsonb[], $6::jsonb[], $8::text[],
                $10::text[], $11::text[], $12::text[], $13::text[], $14::integer[], $15::text[], $16::text[])
         AS g(id, epoch, outcome, error, result, progress, how, error_class, cause, traceback, result_notes, moved_step,
              failed_step, undo_jobs)
), ended AS (
    DELETE FROM :"schema".open_jobs AS j USING given
    -- BETWEEN instead of = leaves only one plan: an open_jobs_pkey lookup for each given row, in order. With =, the
    -- planner may choose a quadratic join, or one that locks in heap order and can deadlock with renew.sql.
    WHERE j.id BETWEEN given.id AND given.id AND j.lease_epoch = given.epoch AND :unindexed(j.state) = 'leased'
      AND j.leased_by = coalesce($9::text, j.leased_by)
    RETURNING j.*, given.outcome, given.error, given.result, given.moved, given.how, given.error_class, given.cause,
              given.traceback, given.result_notes, given.moved_step, given.failed_step, given.undo_jobs
), tried AS (
    INSERT INTO :"schema".tries
        (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error, error_class, traceback, fingerprint,
         end_reason, failed_step, undo_jobs)
    SELECT id, lease_epoch, started_at, heartbeat_at, coalesce($7::timestamptz, now()), leased_by,
           coalesce(how, outcome), error, error_class, traceback,
           CASE WHEN cause IS NOT NULL THEN :"schema".fingerprint(kind, error_class, cause) END,
           CASE WHEN failed_step IS NULL THEN 'other' ELSE 'step_failed' END, failed_step,
           string_to_array(undo_jobs, ',')::uuid[]
    FROM ended WHERE started_at IS NOT NULL AND (lease_epoch > 1 OR outcome <> 'done')
)
INSERT INTO :"schema".ended_jobs AS e
    (state, finished_at, run_after, tries, last_error, progress, progress_step, result, result_notes, :carried_columns)
SELECT outcome, coalesce($7::timestamptz, now()), run_after, tries, coalesce(error, last_error),
       coalesce(moved, progress), coalesce(moved_step, progress_step), result, result_notes, :carried_columns
FROM ended
RETURNING e.id, e.state, e.batch_id
