-- Requeues leased jobs, fenced by epoch. A failed try counts; a yield, snooze, give-back or rejection does not; and a
-- successful run that asks to run again resets the tries. A job whose queued-scope key is held by a queued duplicate
-- gives up the key, and waits for that duplicate if it does its work (continuing_job).
-- After a successful run it is cancelled instead if too many jobs wait in that way (is_outcome_needed).
-- A job with a new payload leaves its work only to a duplicate that would have replaced that payload. One with a replace
-- key does so after a successful run even if its steps have released the key.
-- A job that is suspended is due when the first of its steps can continue, or after its wait if that is
-- sooner. A job that runs again loses its steps. A job that has started at most once (record_start.sql) fails
-- instead. A handler that has paused or succeeded clears its job of the suspicion of crashes.
-- A failed try with a new payload is a redelivery (worker/completions/reported.py): it adds a try, and allows another start.
-- A run that has finished a step resets the tries and the crashes (queue/crashes.py), unless its handler has failed.
-- A job that was asked to compensate during this lease is due at once, because the run may have missed the request.
-- So is one that runs again for the first time since the request.
-- Parameters: per job, $ids uuid[] (ascending), $epochs bigint[], $how text[] (for tries.ended; null: retry if counted,
--   given_back otherwise), $end_reasons text[] (for tries.end_reason; null: other).
--   Each null for none: $counted boolean[], $afresh boolean[] (reset tries and last_error, and store no try),
--   $waits_for jsonb[] (the names of the steps at which it is suspended), and for failed tries $error_classes text[],
--   $causes text[], $tracebacks text[] and $is_first boolean[] (it counts as the first try).
--   Each null to keep the stored value: $waits_s float8[] (for run_after, and so the position in the queue), $reasons
--   text[] (for last_error), $progress jsonb[], $progress_steps integer[], $queues text[], and $payloads jsonb[] with
--   their $notes text[]. $progress_after bytea[] is as in renew.sql.
--   $chunk_max integer[] (null keeps it too, but a job that runs again loses it).
--   $tries_kept integer (per job), $holder text (null: any holder), $now timestamptz or null, $had_duplicate boolean: a
--   unique violation has shown that a duplicate was queued, even if it has been cancelled since.
-- Rows: id, state and batch_id of each job that was written. A job is missing if its lease was lost.
-- Locks: the rows, in id order, like renew.sql and finish.sql; the steps that are cleared or waited for.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); open_jobs_queued_key
--   to find a duplicate; tries_pkey.
WITH given AS MATERIALIZED (
    SELECT g.id, g.epoch, CASE WHEN g.counted THEN 0 ELSE 1 END AS uncounted, g.wait_s, g.reason,
           CASE WHEN g.progress_after IS NULL OR :"schema".are_ended(g.id, g.progress_after) THEN g.progress END AS moved,
           coalesce(g.how, CASE WHEN g.counted THEN 'retry' ELSE 'given_back' END) AS how,
           coalesce(g.afresh, false) AS afresh, coalesce($now::timestamptz, now()) AS now,
           g.error_class, g.cause, g.traceback, g.waits_for, coalesce(g.is_first, false) AS is_first, g.queue,
           g.payload, g.notes, g.payload IS NOT NULL AND g.afresh IS NOT TRUE AS redelivers, g.moved_step,
           coalesce(g.end_reason, 'other') AS end_reason, g.chunk_max
    FROM unnest($ids::uuid[], $epochs::bigint[], $counted::boolean[], $waits_s::double precision[], $reasons::text[],
                $progress::jsonb[], $afresh::boolean[], $how::text[], $error_classes::text[], $causes::text[],
                $tracebacks::text[], $waits_for::jsonb[], $is_first::boolean[], $queues::text[], $payloads::jsonb[],
                $notes::text[], $progress_steps::integer[], $end_reasons::text[], $progress_after::bytea[],
                $chunk_max::integer[])
         AS g(id, epoch, counted, wait_s, reason, progress, afresh, how, error_class, cause, traceback, waits_for,
              is_first, queue, payload, notes, moved_step, end_reason, progress_after, chunk_max)
), held AS MATERIALIZED (
    SELECT given.id, given.epoch, given.wait_s, given.moved, given.now, given.traceback, given.queue, given.payload,
           CASE WHEN given.moved IS NOT NULL THEN given.moved_step END AS moved_step,
           given.end_reason, given.notes, given.chunk_max, given.afresh AND NOT locked.fails AS afresh,
           given.afresh OR given.how IN ('snoozed', 'yielded', 'suspended') OR locked.progressed AS cleared,
           locked.progressed, locked.continuing_job, given.redelivers,
           locked.continuing_job <> given.id AND (given.payload IS NULL OR locked.replaces) AS is_taken_over,
           CASE WHEN given.waits_for IS NOT NULL
                THEN CASE WHEN :"schema".retries_a_step(given.id, given.waits_for) THEN 'retrying' ELSE 'suspended' END
                WHEN given.uncounted = 0 AND NOT given.afresh THEN 'retrying'
                ELSE 'scheduled' END AS released_as,
           CASE WHEN locked.fails THEN 0 ELSE given.uncounted END AS uncounted,
           CASE WHEN locked.fails THEN 'stopped' ELSE given.how END AS how,
           CASE WHEN locked.fails THEN 'Interrupted' ELSE given.error_class END AS error_class,
           CASE WHEN locked.fails THEN '' ELSE given.cause END AS cause,
           CASE WHEN locked.fails
                THEN 'The job was interrupted after it had started, and at_most_once forbids another run'
                WHEN ends.is_replaced
                THEN 'A duplicate continues its work. 100 jobs in a row have left theirs to the next one after rota.Again'
                ELSE given.reason END AS reason,
           locked.kind, locked.batch_id, locked.started_at, locked.heartbeat_at, locked.leased_by,
           CASE WHEN locked.cancel_asked_at IS NOT NULL THEN 'cancelled'
                WHEN locked.fails THEN 'failed'
                WHEN ends.is_replaced THEN 'cancelled'
                ELSE 'queued' END AS next_state,
           locked.compensation_epoch = given.epoch
               OR given.afresh AND locked.compensation_epoch > coalesce(locked.again_epoch, 0) AS compensates_now,
           CASE WHEN given.waits_for IS NOT NULL
                THEN :"schema".suspend_at(given.id, given.epoch, locked.kind, given.waits_for, given.now) END AS due_at
    FROM given CROSS JOIN LATERAL (
        SELECT CASE WHEN o.dedupe_scope = 'queued' OR given.afresh AND o.replace_key IS NOT NULL
                    THEN :"schema".continuing_job(o.id, $had_duplicate::boolean, given.afresh AND given.payload IS NULL)
               END AS continuing_job,
               o.cancel_asked_at, o.batch_id, o.started_at, o.heartbeat_at, o.leased_by,
               o.kind, o.once_epoch IS NOT NULL AND o.cancel_asked_at IS NULL AND NOT given.redelivers AS fails,
               CASE WHEN given.uncounted = 1 THEN :progress_resets(o) ELSE given.is_first END AS progressed,
               o.compensation_epoch, o.again_epoch, o.on_duplicate IN ('replace', 'debounce') AS replaces
        FROM :"schema".open_jobs AS o
        WHERE o.id = given.id AND o.lease_epoch = given.epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce($holder::text, o.leased_by)
        FOR UPDATE
    ) AS locked CROSS JOIN LATERAL (
        SELECT CASE WHEN locked.continuing_job <> given.id AND (given.payload IS NULL OR locked.replaces) AND given.afresh
                    THEN NOT :"schema".is_outcome_needed(given.id) END AS is_replaced
    ) AS ends
), ended AS (
    DELETE FROM :"schema".open_jobs AS j USING held
    WHERE j.id BETWEEN held.id AND held.id AND held.next_state <> 'queued'
    RETURNING j.*, held.next_state, held.uncounted, held.reason, held.moved, held.moved_step, held.now
), kept AS (
    INSERT INTO :"schema".ended_jobs (state, finished_at, run_after, tries, last_error, progress, progress_step, :carried_columns)
    SELECT next_state, now, run_after, greatest(tries - uncounted, 0), coalesce(reason, last_error),
           coalesce(moved, progress), coalesce(moved_step, progress_step), :carried_columns
    FROM ended
), back AS (
    UPDATE :"schema".open_jobs AS j
    SET state = 'queued',
        lease_until = NULL,
        dedupe_key = CASE WHEN held.continuing_job IS NULL THEN j.dedupe_key END,
        dedupe_scope = CASE WHEN held.continuing_job IS NULL THEN j.dedupe_scope END,
        queue = coalesce(held.queue, j.queue),
        payload = coalesce(held.payload, j.payload),
        payload_notes = CASE WHEN held.payload IS NULL THEN j.payload_notes ELSE held.notes END,
        received_notes = CASE WHEN held.payload IS NULL AND NOT held.afresh THEN j.received_notes END,
        expires_at = CASE WHEN j.started_at IS NULL THEN j.expires_at END,
        unknown_since = CASE WHEN j.started_at IS NULL THEN j.unknown_since END,
        once_epoch = NULL,
        chunk_id = NULL,
        chunk_size = NULL,
        chunk_max = CASE WHEN NOT held.afresh THEN coalesce(held.chunk_max, j.chunk_max) END,
        redeliveries = CASE WHEN held.redelivers THEN coalesce(j.redeliveries, 0) + 1 ELSE j.redeliveries END,
        max_tries = j.max_tries + held.redelivers::integer,
        released_as = held.released_as,
        released_epoch = held.epoch,
        interrupted_epoch = CASE WHEN j.started_at IS NULL THEN j.interrupted_epoch
                                 WHEN held.how = 'given_back' THEN held.epoch END,
        crashes = CASE WHEN NOT held.cleared THEN j.crashes END,
        solo_crashes = CASE WHEN NOT held.cleared THEN j.solo_crashes END,
        tries = CASE WHEN held.afresh THEN 0 WHEN held.progressed THEN 1 - held.uncounted
                     ELSE greatest(j.tries - held.uncounted, 0) END,
        again_epoch = CASE WHEN held.afresh THEN held.epoch ELSE j.again_epoch END,
        run_after = CASE WHEN held.compensates_now THEN held.now
                         ELSE coalesce(least(held.due_at, held.now + make_interval(secs => held.wait_s)), j.run_after)
                    END,
        last_error = CASE WHEN held.afresh THEN NULL ELSE coalesce(held.reason, j.last_error) END,
        progress = coalesce(held.moved, j.progress),
        progress_step = coalesce(held.moved_step, j.progress_step),
        again_progress = CASE WHEN held.afresh THEN coalesce(held.moved, j.progress) ELSE j.again_progress END
    FROM held
    WHERE j.id BETWEEN held.id AND held.id AND held.next_state = 'queued'
    RETURNING CASE WHEN held.is_taken_over THEN :"schema".wait_for_duplicate(j, held.continuing_job, held.now) END
), tried AS (
    INSERT INTO :"schema".tries
        (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error, error_class, traceback, fingerprint,
         end_reason)
    SELECT id, epoch, started_at, heartbeat_at, now, leased_by, how, reason, error_class, traceback,
           CASE WHEN cause IS NOT NULL THEN :"schema".fingerprint(kind, error_class, cause) END, end_reason
    FROM held
    WHERE NOT held.afresh AND held.started_at IS NOT NULL
), forgotten AS (
    -- Keep only the latest runs, because a job may yield or snooze for years.
    DELETE FROM :"schema".tries AS t USING held
    WHERE t.job_id BETWEEN held.id AND held.id AND t.epoch <= held.epoch - $tries_kept
)
SELECT held.id, held.next_state AS state, held.batch_id,
       CASE WHEN held.compensates_now THEN :"schema".wake(ARRAY[held.kind], held.now) END AS woken,
       CASE WHEN held.afresh AND held.next_state = 'queued'
            THEN :"schema".clear_steps_for_again(held.id) END AS cleared
FROM held
