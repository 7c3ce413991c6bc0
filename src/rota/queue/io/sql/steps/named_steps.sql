-- Returns single steps of any jobs.
-- Parameters: $1 job ids uuid[], $2 names text[], $3 now timestamptz or null.
-- Rows: for each step that exists, its position (from 1), followed by the columns of steps.sql.
-- Locks: none.
-- Index: steps_pkey, one lookup per step.
SELECT g.position, :step_columns,
       s.due_at, date_part('epoch', s.due_at - coalesce($3::timestamptz, now())) AS due_in_s,
       :last_step_columns
FROM unnest($1::uuid[], $2::text[]) WITH ORDINALITY AS g(id, name, position)
CROSS JOIN LATERAL (SELECT * FROM :"schema".steps AS s WHERE s.job_id = g.id AND s.name = g.name LIMIT 1) AS s
