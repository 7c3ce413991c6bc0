-- Adds the children of any jobs, each with its step, fenced by epoch. The rules are in the function add_child. A job
-- gives up its queued-scope key, as in record_steps.sql.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $turns bigint[], $after_turns bigint[]. $children text and their $payloads text[], as in enqueue_many.sql.
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps; the keys of the children, so pass a child with a key alone.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[],
                string_to_array($children::text, chr(10)), $payloads::text[], $turns::bigint[], $after_turns::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, child, payload, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, NULL::double precision AS due_in_s,
       :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".add_turns(:"schema".add_child(
    held.id, held.epoch, held.name, held.number, held.child::jsonb, held.payload::jsonb, $now::timestamptz),
    held.turn, held.after_turn) AS s
