-- Ends jobs as done, failed or cancelled, fenced by epoch. It runs for every job with a result, so it has no logic for
-- requeueing: that is in release.sql. A job that succeeds on its first run gets no row in tries.
-- Parameters: per job, $ids uuid[] (ascending), $epochs bigint[], $outcomes text[] (done|failed|cancelled), $errors
--   text[], $results jsonb[], $result_notes text[], $progress jsonb[], $how text[] (for tries.ended). A null array
--   means the default for all jobs: done, no error, no result, the stored progress, and the outcome as tries.ended.
--   For failed tries: $error_classes text[], $causes text[], $tracebacks text[].
--   For jobs without success: $progress_steps integer[], $progress_after bytea[] (as in renew.sql), $failed_steps
--   text[], $undo_jobs text[] (ids with commas).
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: id, state and batch_id of each job that was written. A job is missing if its lease was lost.
-- Locks: the rows, in id order, like renew.sql and release.sql.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics.
WITH given AS MATERIALIZED (
    SELECT g.id, g.epoch, coalesce(g.outcome, 'done') AS outcome, g.error, g.number, g.how,
           CASE WHEN g.progress_after IS NULL OR :"schema".are_ended(g.id, g.progress_after) THEN g.progress END AS moved,
           g.error_class, g.cause, g.traceback, g.result_notes, g.moved_step, g.failed_step, g.undo_jobs
    FROM unnest($ids::uuid[], $epochs::bigint[], $outcomes::text[], $errors::text[],
                $progress::jsonb[], $how::text[], $error_classes::text[], $causes::text[], $tracebacks::text[],
                $result_notes::text[], $progress_steps::integer[], $failed_steps::text[], $undo_jobs::text[],
                $progress_after::bytea[])
         WITH ORDINALITY AS g(id, epoch, outcome, error, progress, how, error_class, cause, traceback, result_notes,
                              moved_step, failed_step, undo_jobs, progress_after, number)
), ended AS (
    DELETE FROM :"schema".open_jobs AS j USING given
    -- BETWEEN instead of = leaves only one plan: an open_jobs_pkey lookup for each given row, in order. With =, the
    -- planner may choose a quadratic join, or one that locks in heap order and can deadlock with renew.sql.
    WHERE j.id BETWEEN given.id AND given.id AND j.lease_epoch = given.epoch AND :unindexed(j.state) = 'leased'
      AND j.leased_by = coalesce($holder::text, j.leased_by)
    RETURNING j.*, given.outcome, given.error, given.number, given.moved, given.how, given.error_class, given.cause,
              given.traceback, given.result_notes, given.moved_step, given.failed_step, given.undo_jobs
), tried AS (
    INSERT INTO :"schema".tries
        (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error, error_class, traceback, fingerprint,
         end_reason, failed_step, undo_jobs)
    SELECT id, lease_epoch, started_at, heartbeat_at, coalesce($now::timestamptz, now()), leased_by,
           coalesce(how, outcome), error, error_class, traceback,
           CASE WHEN cause IS NOT NULL THEN :"schema".fingerprint(kind, error_class, cause) END,
           CASE WHEN failed_step IS NULL THEN 'other' ELSE 'step_failed' END, failed_step,
           string_to_array(undo_jobs, ',')::uuid[]
    FROM ended WHERE started_at IS NOT NULL AND (lease_epoch > 1 OR outcome <> 'done')
)
INSERT INTO :"schema".ended_jobs AS e
    (state, finished_at, run_after, tries, last_error, progress, progress_step, result, result_notes, :carried_columns)
SELECT outcome, coalesce($now::timestamptz, now()), run_after, tries, coalesce(error, last_error),
       coalesce(moved, progress), coalesce(CASE WHEN moved IS NOT NULL THEN moved_step END, progress_step),
       -- The result bypasses the steps above, each of which would copy it.
       ($results::jsonb[])[number], result_notes, :carried_columns
FROM ended
RETURNING e.id, e.state, e.batch_id
