-- Like claim_turns.sql, for given jobs of one kind, wherever they are in its queue. The kind need not have limits.
-- Parameters: $kind text, $free slots integer, $lease_s float8, $max_tries integer, $holder text, $ids uuid[] (in
--   order).
--   Each null for none: $fleet_limit integer, $tenant_limit integer, $rate_count integer, $rate_window_s float8.
--   As in claim.sql: $queues, $guests and $now.
-- Rows: the claimed jobs, unordered.
-- Locks: as in claim_turns.sql.
-- Index: open_jobs_pkey, and those with which claim_turns.sql counts.
SELECT :claimed_columns
FROM (SELECT $kind::text AS kind, :state_program) AS k
CROSS JOIN LATERAL :"schema".claim_limited_jobs(
    k.kind, $free, $lease_s, $max_tries, NULL, $fleet_limit, $tenant_limit, NULL, NULL, $rate_count, $rate_window_s,
    $holder, $now, NULL, NULL, NULL, $ids, $queues, coalesce($guests::text[], '{}'), NULL
) AS j
