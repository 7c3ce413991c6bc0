-- Divides a worker's free places among the kinds that compete for them, and claims each kind's share as prefetch.sql or
-- claim_turns.sql would. Store.claim_shared has the rules.
-- Parameters: $1 to $22 as in claim_turns.sql. Per kind, each null for none: $23 the most jobs to prefetch integer[],
--   $24 running jobs integer[], $25 the highest priority with which it competes integer[]. Then $26 places integer.
-- Rows: the claimed jobs, unordered, each with a null after its columns. One further row has only that last column:
--   a JSON array of the shares and the first priorities, both by kind.
-- Locks: those of claim_turns.sql, and then those of prefetch.sql.
-- Index: as in those statements.
WITH :due_kinds, line AS MATERIALIZED (
    -- The best kind first; the tables below keep this order. Without rivals and prefetching, only the kinds that may get
    -- a place matter, and two more, which are enough to know the best job that keeps waiting.
    SELECT *, :of_kind($2::integer[], number) AS free, coalesce(($23::integer[])[number], 0) AS prefetch
    FROM (SELECT kind, number, priority, coalesce(($24::integer[])[number], 0) AS running
          FROM due WHERE (first < ($5::integer[])[number]) IS NOT TRUE
          ORDER BY priority DESC, running, number
          LIMIT CASE WHEN 0 <> ALL ($2::integer[]) AND $23::integer[] IS NULL THEN $26::integer + 2::bigint END) AS best
), place AS (
    -- The kind that gets each place. Of the kinds with equal room, the nth gets at most an nth of the places.
    SELECT number
    FROM (SELECT number, priority, running, generate_series(1, least(free, $26 / row_number() OVER equal_room)) AS nth
          FROM line WHERE (priority < (SELECT priority FROM line WHERE free + prefetch = 0 LIMIT 1)) IS NOT TRUE
          WINDOW equal_room AS (PARTITION BY least(free, $26) ORDER BY priority DESC, running, number)) AS bid
    ORDER BY priority DESC, running + nth, number LIMIT $26
), :claim_places
