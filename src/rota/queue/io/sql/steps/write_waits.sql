-- Starts sleeps and waits of any jobs, or ends them if they are due, fenced by epoch. The rules are in the function
-- write_wait. A job gives up its queued-scope key, as in record_steps.sql.
-- Parameters, per write: $1 job ids uuid[] (ascending), $2 epochs bigint[], $3 names text[], $4 numbers integer[],
--   $5 types text[] (sleep|wait), $6 seconds until it is due float8[], or $7 the time timestamptz[] (both null: never).
--   Then $8 holder text (null: any holder), $9 now timestamptz or null. Per write: $10 turns bigint[], $11 after_turns
--   bigint[].
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps; the name of the signal of a wait that times out.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope, coalesce($9::timestamptz, now()) AS now
    FROM unnest($1::uuid[], $2::bigint[], $3::text[], $4::integer[], $5::text[], $6::double precision[],
                $7::timestamptz[], $10::bigint[], $11::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, type, wait_s, until, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($8)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s,
       :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".order_step(:"schema".write_wait(
    held.id, held.epoch, held.name, held.number, held.type,
    coalesce(held.until, held.now + make_interval(secs => held.wait_s)), held.now), held.turn, held.after_turn) AS s
