-- Divides a worker's free places among the kinds that compete for them, and claims each kind's share as prefetch.sql or
-- claim_turns.sql would. Store.claim_shared has the rules.
-- Parameters: those of claim_turns.sql.
--   Per kind, each null for none: $prefetch integer[] (the most jobs to prefetch), $running jobs integer[], $ceilings
--   integer[] (the highest priority with which it competes).
--   $places integer, $in_order boolean (whether the oldest jobs get the places), $arrivals_s float8 (the age up to
--   which a job counts as an arrival; null: none), and for succeed_with_claim $success_ids uuid[] and $success_results
--   jsonb[].
-- Rows: the claimed jobs, unordered, each with a null after its columns. One further row has only that last column:
--   a JSON array of the other fields of SharedClaim.
-- Locks: those of claim_turns.sql, and then those of prefetch.sql and succeed_with_claim.
-- Index: as in those statements.
WITH request AS (
    -- The cursors of a kind whose tenants take turns do not say where its first job is.
    SELECT *, CASE WHEN ($round_robin::boolean[])[array_position($limited_kinds::text[], kind)] IS NOT TRUE
                   THEN $cursors::jsonb -> kind END AS marks
    FROM unnest($kinds::text[], :served_spans($kinds, $queues, $guests, :claim_time, :claim_time))
        WITH ORDINALITY AS k(kind, span, number)
), head AS MATERIALIZED (
    SELECT k.kind, k.span, k.marks, k.number::integer, :first_priority(k.marks, :claim_time) AS first
    FROM request AS k
), due AS NOT MATERIALIZED (
    SELECT *, least(first, ($ceilings::integer[])[number]) AS priority FROM head WHERE first IS NOT NULL
), arrived AS MATERIALIZED (
    SELECT * FROM :"schema".arrivals($arrivals_s)
), line AS MATERIALIZED (
    -- The best kind first; the tables below keep this order. Without rivals and prefetching, only the kinds that may get
    -- a place matter, and two more, which are enough to know the best job that keeps waiting.
    SELECT *, :of_kind($free::integer[], number) AS free, coalesce(($prefetch::integer[])[number], 0) AS prefetch
    FROM (SELECT *, coalesce(($running::integer[])[number], 0) AS running
          FROM due, greatest(-2147483648, ($lowest::integer[])[number], (SELECT priority FROM arrived)) AS lowest
          WHERE first >= lowest
          ORDER BY priority DESC, running, number
          LIMIT CASE WHEN 0 <> ALL ($free::integer[]) AND $prefetch::integer[] IS NULL AND NOT $in_order::boolean
                     THEN $places::integer + 2::bigint END) AS best
), place AS (
    -- The kind that gets each place. Of the kinds with equal room, the nth gets at most an nth of the places.
    (SELECT number
     FROM (SELECT number, priority, running,
                  generate_series(1, least(free, $places / row_number() OVER equal_room)) AS nth
           FROM line
           WHERE NOT $in_order AND (priority < (SELECT priority FROM line WHERE free + prefetch = 0 LIMIT 1)) IS NOT TRUE
           WINDOW equal_room AS (PARTITION BY least(free, $places) ORDER BY priority DESC, running, number)) AS bid
     ORDER BY priority DESC, running + nth, number LIMIT $places)
    UNION ALL
    -- Or the kind of each oldest job. Queues have equal chances, and the jobs that name none are a queue for each kind.
    (SELECT k.number
     FROM line AS k CROSS JOIN LATERAL (
         SELECT k.first AS priority, (k.marks -> 0)::integer - 1 + array_position(
             ($cursor_priorities::integer[])[(k.marks -> 0)::integer:(k.marks -> 1)::integer], k.first) AS mark OFFSET 0
     ) AS level CROSS JOIN LATERAL (
         SELECT o.turn, o.queue, o.run_after, o.id FROM :turns_at_level(jobs_in_turn, least(k.free, $places))
         UNION ALL
         (SELECT NULL, o.queue, o.run_after, o.id FROM :"schema".open_jobs AS o
          WHERE :due_at_level ORDER BY o.run_after, o.id LIMIT least(k.free, $places))
         LIMIT least(k.free, $places)
     ) AS job
     WHERE $in_order AND k.priority = (SELECT priority FROM line WHERE free > 0 OR prefetch = 0 LIMIT 1)
     ORDER BY job.turn,
              row_number() OVER (PARTITION BY coalesce(job.queue, k.kind) COLLATE "C" ORDER BY job.run_after, job.id),
              random()
     LIMIT $places)
), divided AS MATERIALIZED (
    SELECT *, cardinality(array_positions(ARRAY(SELECT place.number FROM place), number)) AS share FROM line
), asked AS MATERIALIZED (
    -- Only a kind's first job is known. The following ones must not overtake another kind's waiting job.
    SELECT kind, span, number, prefetch, share AS free, :state_program, greatest(lowest, (
        SELECT priority FROM divided WHERE number <> own.number AND (share < free OR free + prefetch = 0) LIMIT 1
    )) AS lowest
    FROM divided AS own WHERE share + prefetch > 0
), unlimited AS (
    SELECT * FROM asked WHERE array_position($limited_kinds::text[], kind) IS NULL
), found AS MATERIALIZED (:lock_with_prefetch(unlimited)), leased AS (:lease_found)
SELECT *
FROM (:claim_limited UNION ALL SELECT * FROM leased) AS job FULL JOIN (
    SELECT json_build_array((SELECT coalesce(json_object_agg(kind, free), '{}') FROM asked WHERE free > 0),
                            coalesce(json_object_agg(kind, priority), '{}'), :arrived_and_ended)::text
    FROM due
) AS summary ON false
