-- Starts sleeps and waits of any jobs, or ends them if they are due, fenced by epoch. The rules are in the function
-- write_wait. A job gives up its queued-scope key, as in record_steps.sql.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $types text[] (sleep|wait), either $due_in_s float8[] or $due_at timestamptz[] (both null: never), $turns bigint[],
--   $after_turns bigint[].
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps; the name of the signal of a wait that times out.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope, coalesce($now::timestamptz, now()) AS now
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[], $types::text[],
                $due_in_s::double precision[], $due_at::timestamptz[], $turns::bigint[], $after_turns::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, type, wait_s, until, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s,
       :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".add_turns(:"schema".write_wait(
    held.id, held.epoch, held.name, held.number, held.type,
    coalesce(held.until, held.now + make_interval(secs => held.wait_s)), held.now), held.turn, held.after_turn) AS s
