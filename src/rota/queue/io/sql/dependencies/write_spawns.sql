-- Adds the children of any jobs, each with its step, fenced by epoch. The rules are in the function add_child. A job
-- gives up its queued-scope key, as in record_steps.sql.
-- Parameters, per write: $1 job ids uuid[] (ascending), $2 epochs bigint[], $3 names text[], $4 numbers integer[]. Then
--   $5 holder text (null: any holder). As in enqueue_many.sql: $6 the children, $7 their payloads, $8 now. Per write:
--   $9 turns bigint[], $10 after_turns bigint[].
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps; the keys of the children, so pass a child with a key alone.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope
    FROM unnest($1::uuid[], $2::bigint[], $3::text[], $4::integer[], string_to_array($6::text, chr(10)), $7::text[],
                $9::bigint[], $10::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, child, payload, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($5)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, NULL::double precision AS due_in_s,
       :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".order_step(:"schema".add_child(
    held.id, held.epoch, held.name, held.number, held.child::jsonb, held.payload::jsonb, $8::timestamptz),
    held.turn, held.after_turn) AS s
