-- Moves the signals and messages that do not fit the types of their steps to rejected_values, fenced by epoch. The rules
-- are in the function discard_value.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $tries integer[],
--   $errors text[], $timeouts_s float8[] (null: none).
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps; the messages; the oldest rejected values.
-- Index: the primary keys.
WITH held AS MATERIALIZED (
    SELECT g.*, coalesce($now::timestamptz, now()) AS now
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $tries::integer[], $errors::text[],
                $timeouts_s::double precision[])
         WITH ORDINALITY AS g(id, epoch, name, tries, error, wait_s, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
)
SELECT held.position, :step_columns, s.due_at, date_part('epoch', s.due_at - held.now) AS due_in_s,
       :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".discard_value(
    held.id, held.name, held.tries, held.error, make_interval(secs => held.wait_s), held.now) AS s
