-- Records that step calls raise the cancellation of their jobs, fenced by epoch. The rules are in the function
-- write_cancelled. The jobs have given up their queued-scope keys in compensation_request.sql.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $types text[], $reasons text[], $turns bigint[], $after_turns bigint[].
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[], $types::text[], $reasons::text[],
                $turns::bigint[], $after_turns::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, type, reason, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
)
SELECT held.position, :step_columns, s.due_at, NULL::double precision AS due_in_s, :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".add_turns(:"schema".write_cancelled(
    held.id, held.epoch, held.name, held.number, held.type, held.reason, coalesce($now::timestamptz, now())),
    held.turn, held.after_turn) AS s
