-- Like claim.sql, for kinds with fleet-wide limits. A function counts and claims in one transaction.
-- The limits apply to the running jobs of the kind and of each tenant (expired leases do not count), and to the starts
-- in a time window. Round-robin takes one job from each tenant that has due jobs and spare capacity, in byte order from
-- the tenant after the one served last, and then divides the remaining slots equally. Within a tenant, or without
-- round-robin, the order is that of claim.sql.
-- Parameters: those of claim.sql.
--   Per kind with limits, in ascending order: $limited_kinds text[] and, each null for none, $fleet_limits integer[],
--   $tenant_limits integer[], $round_robin boolean[], $last_tenants text[] (the tenant served last), $rate_counts
--   integer[] (starts per window), $rate_windows_s float8[].
--   Per cursor: $cursor_tenants text[] ('' for none). The cursors of a kind are sorted by tenant first.
-- Rows: the claimed jobs, unordered.
-- Locks: the claimed rows, FOR UPDATE SKIP LOCKED. Claims of a kind that needs counting are serialised by an advisory
--   lock, taken in kind order.
-- Index: open_jobs_next or open_jobs_turn to find, open_jobs_generation to count, open_jobs_pkey to write, starts_pkey,
--   lease_generations_pkey.
WITH asked AS MATERIALIZED (:all_requests)
:claim_limited
