-- Stores the turns of steps that have ended, or that the handler has abandoned, fenced by epoch. An abandoned step may
-- not be stored yet. A job gives up its queued-scope key, as in record_steps.sql.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $types text[], $abandoned boolean[], $turns bigint[], $after_turns bigint[].
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope, coalesce($now::timestamptz, now()) AS now
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[], $types::text[], $turns::bigint[],
                $after_turns::bigint[], $abandoned::boolean[])
         WITH ORDINALITY AS g(id, epoch, name, number, type, turn, after_turn, abandoned, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
), unkeyed AS (:give_up_queued_keys), written AS (
    INSERT INTO :"schema".steps AS s (job_id, name, number, type, state, epoch, started_at, turn, after_turn, abandoned)
    SELECT id, name, number, type, 'waiting', epoch, now, turn, after_turn, abandoned FROM held
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = coalesce(s.number, excluded.number), started_at = coalesce(s.started_at, excluded.started_at),
        type = CASE WHEN s.number IS NULL THEN excluded.type ELSE s.type END, turn = excluded.turn,
        after_turn = coalesce(s.after_turn, excluded.after_turn), abandoned = s.abandoned OR excluded.abandoned
    RETURNING s.*
)
-- A full join is never a nested loop, which would be quadratic.
SELECT held.position, :step_columns, s.due_at, NULL::double precision AS due_in_s, :last_step_columns
FROM held FULL JOIN written AS s ON s.job_id = held.id AND s.name = held.name
