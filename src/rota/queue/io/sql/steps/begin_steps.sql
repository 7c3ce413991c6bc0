-- Stores steps as due before their functions are first called, fenced by epoch. A timeout or a crash then cannot hide
-- that one may have taken effect. A signal of the same name that no wait has received is replaced.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $after_turns bigint[], $missed_turns bigint[].
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, coalesce($now::timestamptz, now()) AS now
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[], $after_turns::bigint[],
                $missed_turns::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, after_turn, missed_turn, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
), written AS (
    INSERT INTO :"schema".steps AS s
        (job_id, name, number, type, state, epoch, started_at, due_at, after_turn, missed_turn, follows_failure)
    SELECT id, name, number, 'step', 'waiting', epoch, now, now, after_turn, missed_turn, true FROM held
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = excluded.number, type = 'step', state = 'waiting', result = NULL, result_notes = NULL,
        epoch = excluded.epoch, started_at = excluded.started_at, ended_at = NULL, due_at = excluded.due_at,
        after_turn = excluded.after_turn, missed_turn = excluded.missed_turn, follows_failure = true
    WHERE s.number IS NULL
    RETURNING s.*
)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s, :last_step_columns
FROM held CROSS JOIN LATERAL (
    SELECT * FROM written AS w WHERE w.job_id = held.id AND w.name = held.name
    UNION ALL
    SELECT * FROM :"schema".steps AS o WHERE o.job_id = held.id AND o.name = held.name
    LIMIT 1
) AS s
