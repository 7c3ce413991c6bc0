-- Stores the rivals of waits, closes waits, or checks for signals in open transactions, fenced by epoch.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $rivals text[],
--   $closes boolean[], $signals text[]. Rivals and signals are JSON arrays of names, or null.
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql, which are null
--   if the step is not stored, and is_being_signalled boolean.
-- Locks: the jobs, as in record_steps.sql; the waits that it changes.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, coalesce($now::timestamptz, now()) AS now,
           :"schema".is_being_signalled(g.id, ARRAY(SELECT json_array_elements_text(g.signals::json))) AS is_being_signalled
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $rivals::text[], $closes::boolean[], $signals::text[])
         WITH ORDINALITY AS g(id, epoch, name, rivals, closes, signals, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s,
       :last_step_columns, held.is_being_signalled
FROM held CROSS JOIN LATERAL :"schema".write_race(held.id, held.epoch, held.name, held.rivals::json, held.closes) AS s
