-- Starts receives of any jobs, and gives each the oldest unread message or lets it time out, fenced by epoch. The rules
-- are in the function write_receive. A job gives up its queued-scope key, as in record_steps.sql.
-- Parameters, per write: $1 job ids uuid[] (ascending), $2 epochs bigint[], $3 names text[], $4 numbers integer[],
--   $5 topics text[], $6 timeouts in seconds float8[] (null: none), $7 turns bigint[], $8 after_turns bigint[]. Then
--   $9 holder text (null: any holder), $10 now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; their mailboxes; the steps; the messages.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey,
--   mailboxes_pkey, messages_unread.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope, coalesce($10::timestamptz, now()) AS now
    FROM unnest($1::uuid[], $2::bigint[], $3::text[], $4::integer[], $5::text[], $6::double precision[], $7::bigint[],
                $8::bigint[]) WITH ORDINALITY AS g(id, epoch, name, number, topic, wait_s, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($9)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s,
       :last_step_columns, s.message_number
FROM held CROSS JOIN LATERAL :"schema".order_step(:"schema".write_receive(
    held.id, held.epoch, held.name, held.number, held.topic, held.now + make_interval(secs => held.wait_s), held.now),
    held.turn, held.after_turn) AS s
