-- Leases the next chunks of one chunk task. Store.claim_chunks has the rules, and its limits count chunks.
-- Parameters: $kind text, $free slots integer, $size integer, $wait_s float8, $lease_s float8, $max_tries integer,
--   $round_robin boolean, $prefetch integer (the most chunks beyond the slots, which are marked as in prefetch.sql).
--   Each null for none: $lowest priority integer, $fleet_limit integer, $tenant_limit integer, $last_tenant text,
--   $rate_count integer, $rate_window_s float8.
--   As in claim.sql: $holder, $now, $queues, $guests, and the kind's $cursor_priorities, $cursor_run_afters, $cursor_ids
--   and $cursor_ages.
-- Rows: the claimed jobs, chunk by chunk, each followed by its chunk_id and two nulls. The last row has only those two
--   columns: the other fields of ChunkClaim.
-- Locks: as in claim_turns.sql.
-- Index: as in claim_turns.sql.
SELECT :claimed_columns, j.chunk_id, claimed.ripens_in_s, claimed.is_cut_short
FROM :"schema".claim_chunks(
    $kind, $free, $prefetch, $size, $wait_s, $lease_s, $max_tries, $lowest, $fleet_limit, $tenant_limit, $round_robin, $last_tenant,
    $rate_count, $rate_window_s, $holder, $now::timestamptz, $cursor_priorities::integer[],
    ARRAY(SELECT :"schema".cursor_time(($cursor_run_afters::timestamptz[])[mark],
                                       ($cursor_ages::double precision[])[mark], :claim_time)
          FROM generate_subscripts($cursor_priorities::integer[], 1) AS mark),
    ARRAY(SELECT ($cursor_ids::uuid[])[mark] FROM generate_subscripts($cursor_priorities::integer[], 1) AS mark),
    $queues::text[], coalesce($guests::text[], '{}'), :program
) AS claimed CROSS JOIN LATERAL (SELECT (claimed.job).*) AS j
