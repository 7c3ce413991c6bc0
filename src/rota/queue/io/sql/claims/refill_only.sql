-- Like refill.sql without arrivals and completions, as for a single job. Its plan starts a tenth faster.
-- Parameters: $queues and $guests as in claim.sql, $kinds text (the kinds to claim, as an array literal, which costs
--   the driver nothing per kind), $places integer, $holder text, $number bigint (of this claim: see disown.sql).
--   Per group of kinds with equal options: $group_starts integer[] (its first position in $kinds), $lease_s float8[],
--   $max_tries integer[], $at_most_once boolean[].
--   Per request: $request_kinds text[], $request_free slots integer[], $request_lowest priority integer[].
-- Rows: the claimed jobs, unordered, each with whether its start is recorded.
-- Locks: the claimed rows, FOR UPDATE SKIP LOCKED.
-- Index: those of refill.sql.
SELECT :claimed_columns, j.start_claim IS NOT NULL
FROM :"schema".refill_slots($queues, $guests, $kinds::text::text[], $group_starts, $lease_s, $max_tries, $at_most_once,
                      $request_kinds, $request_free, $request_lowest, $places, $holder, $number, NULL, :program) AS j
