-- Stores the tries of steps, of any jobs, fenced by epoch. A step that has ended, a step of another type, and a failed
-- try that is already counted are left unchanged. A postponed try (POSTPONED of rota.queue.steps) is never counted.
-- A signal of the same name that no wait has received is replaced.
-- A job with a queued-scope key gives the key up: it has started, so a duplicate must neither change it nor end it.
-- It also runs in a handler's own transaction, with any driver.
-- Parameters: per write, $ids text[] (the jobs' uuids, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $tries integer[], $ran_s float8[] (how long the try took), $turns bigint[], $after_turns bigint[], $missed_turns
--   bigint[] (0: none). No step may be given twice.
--   Each null for none: $results text[], their $notes text[], $xacts text[] (the open transactions in which they
--   wrote).
--   Only for failed tries: $error_classes text[], $errors text[], $end_reasons text[], $retry_in_s float8[] (null:
--   there is no next try).
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1) and the step's state, number, error_class, error,
--   started_at, ended_at, due_at, turn, after_turn, abandoned and result_notes. The state is null if the step was left
--   unchanged.
-- Locks: the jobs, FOR KEY SHARE in id order. Every statement that ends a lease waits for that or skips the job,
--   because it deletes the row or locks it FOR UPDATE. renew.sql does neither. Then the steps.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.id, locked.dedupe_scope, coalesce(CAST($now AS timestamptz), statement_timestamp()) AS now
    FROM unnest(CAST($ids AS text[]), CAST($epochs AS bigint[]), CAST($names AS text[]), CAST($numbers AS integer[]),
                CAST($tries AS integer[]), CAST($ran_s AS double precision[]), CAST($results AS text[]),
                CAST($error_classes AS text[]), CAST($errors AS text[]), CAST($retry_in_s AS double precision[]),
                CAST($turns AS bigint[]), CAST($after_turns AS bigint[]), CAST($xacts AS text[]),
                CAST($notes AS text[]), CAST($missed_turns AS bigint[]), CAST($end_reasons AS text[]))
         WITH ORDINALITY AS g(job_id, epoch, name, number, tries, ran_s, result, error_class, error, wait_s, turn,
                              after_turn, xact, notes, missed_turn, end_reason, position)
    CROSS JOIN LATERAL (
        SELECT o.id, o.dedupe_scope FROM :"schema".open_jobs AS o
        WHERE o.id = CAST(g.job_id AS uuid) AND o.lease_epoch = g.epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce(CAST($holder AS text), o.leased_by)
        FOR KEY SHARE
    ) AS locked
), unkeyed AS (
    -- An older snapshot still shows the key that give_up_key.sql has removed.
    :give_up_queued_keys AND current_setting('transaction_isolation') = 'read committed'
), written AS (
    INSERT INTO :"schema".steps AS s
        (job_id, name, number, type, state, result, tries, error_class, error, epoch, started_at, ended_at, due_at,
         turn, after_turn, xact_id, result_notes, missed_turn, end_reason, xact_origin)
    SELECT id, name, number, 'step',
           CASE WHEN error_class IS NULL THEN 'done' WHEN wait_s IS NULL THEN 'failed' ELSE 'waiting' END,
           result, tries, error_class, error, epoch, now - make_interval(secs => ran_s),
           CASE WHEN wait_s IS NULL THEN now END, now + make_interval(secs => wait_s),
           CASE WHEN wait_s IS NULL THEN turn END, after_turn, :"schema".local_xact_id(xact), notes, nullif(missed_turn, 0),
           end_reason, CASE WHEN xact IS NOT NULL THEN :"schema".xact_origin() END
    FROM held
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = coalesce(s.number, excluded.number), type = 'step', state = excluded.state, result = excluded.result,
        tries = excluded.tries, error_class = coalesce(excluded.error_class, s.error_class),
        error = coalesce(excluded.error, s.error), epoch = excluded.epoch,
        started_at = coalesce(s.started_at, excluded.started_at), ended_at = excluded.ended_at, due_at = excluded.due_at,
        turn = CASE WHEN s.abandoned THEN s.turn ELSE excluded.turn END,
        after_turn = coalesce(s.after_turn, excluded.after_turn), xact_id = excluded.xact_id,
        result_notes = excluded.result_notes, missed_turn = excluded.missed_turn, end_reason = excluded.end_reason,
        xact_origin = excluded.xact_origin
    WHERE s.number IS NULL
       OR s.type = 'step' AND s.state = 'waiting'
          AND (excluded.state = 'done' OR excluded.tries > s.tries
               OR excluded.tries = s.tries AND excluded.error_class = 'rota.Snooze')
    RETURNING s.job_id, s.name, s.state, s.number, s.error_class, s.error, s.started_at, s.ended_at, s.due_at,
              s.turn, s.after_turn, s.abandoned, s.result_notes
)
-- A full join is never a nested loop, which would be quadratic.
SELECT held.position, written.state, written.number, written.error_class, written.error, written.started_at,
       written.ended_at, written.due_at, written.turn, written.after_turn, written.abandoned, written.result_notes
FROM held FULL JOIN written ON written.job_id = held.id AND written.name = held.name
