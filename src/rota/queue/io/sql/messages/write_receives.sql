-- Starts receives of any jobs, and gives each the oldest unread message or lets it time out, fenced by epoch. The rules
-- are in the function write_receive. A job gives up its queued-scope key, as in record_steps.sql.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $topics text[], $timeouts_s float8[] (null: none), $turns bigint[], $after_turns bigint[].
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; their mailboxes; the steps; the messages.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey,
--   mailboxes_pkey, messages_unread.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope, coalesce($now::timestamptz, now()) AS now
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[], $topics::text[],
                $timeouts_s::double precision[], $turns::bigint[], $after_turns::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, topic, wait_s, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s,
       :last_step_columns, s.message_number
FROM held CROSS JOIN LATERAL :"schema".add_turns(:"schema".write_receive(
    held.id, held.epoch, held.name, held.number, held.topic, held.now + make_interval(secs => held.wait_s), held.now),
    held.turn, held.after_turn) AS s
