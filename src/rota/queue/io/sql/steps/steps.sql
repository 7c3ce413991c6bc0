-- Returns the steps of a job in order, followed by the signals that no wait has received.
-- Parameters: $1 job id uuid, $2 now timestamptz or null, $3 boolean: whether to return those signals.
-- Rows: the job's generation, followed by the fields of rota.queue.steps.Step, and has_transaction (see
--   check_transactions.sql). A job without steps has one row, with nulls for those fields.
-- Locks: none.
-- Index: steps_pkey, step_generations_pkey.
SELECT coalesce((SELECT g.generation FROM :"schema".step_generations AS g WHERE g.job_id = $1::uuid), 0) AS generation,
       :step_columns,
       s.due_at, date_part('epoch', s.due_at - coalesce($2::timestamptz, now())) AS due_in_s,
       :last_step_columns, s.message_number, s.xact_id IS NOT NULL AS has_transaction
FROM (SELECT) AS job LEFT JOIN :"schema".steps AS s ON s.job_id = $1::uuid AND (s.number IS NOT NULL OR $3::boolean)
ORDER BY s.number, s.name
