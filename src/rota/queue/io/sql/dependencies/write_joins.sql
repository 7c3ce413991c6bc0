-- Starts joins of any jobs, or ends them if all their jobs have ended, fenced by epoch. The rules are in the function
-- write_checked_join. A job gives up its queued-scope key, as in record_steps.sql.
-- Parameters: per write, $ids uuid[] (of the jobs, ascending), $epochs bigint[], $names text[], $numbers integer[],
--   $joined text[] (the jobs of each join, as the text of a uuid[]), $raises boolean[], $timed boolean[], $turns bigint[],
--   $after_turns bigint[].
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: for each write whose lease is valid, its position (from 1), followed by the columns of steps.sql.
-- Locks: the jobs, as in record_steps.sql; the steps. The joined jobs are locked only while the transaction commits.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*, locked.dedupe_scope
    FROM unnest($ids::uuid[], $epochs::bigint[], $names::text[], $numbers::integer[], $joined::text[], $raises::boolean[],
                $timed::boolean[], $turns::bigint[], $after_turns::bigint[])
         WITH ORDINALITY AS g(id, epoch, name, number, jobs, raises, is_timed, turn, after_turn, position)
    CROSS JOIN LATERAL (:step_fence($holder)) AS locked
), unkeyed AS (:give_up_queued_keys)
SELECT held.position, :step_columns, s.due_at, NULL::double precision AS due_in_s,
       :last_step_columns
FROM held CROSS JOIN LATERAL :"schema".add_turns(:"schema".write_checked_join(
    held.id, held.epoch, held.name, held.number, held.jobs::uuid[], held.raises, held.is_timed,
    coalesce($now::timestamptz, now())), held.turn, held.after_turn) AS s
