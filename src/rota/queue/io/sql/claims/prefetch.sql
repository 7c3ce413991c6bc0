-- Like claim.sql, and also prefetches jobs beyond the free slots and lets queues take turns. It is a separate statement
-- because that work would make every claim up to a fifth slower.
-- A prefetched job is marked by a heartbeat_at one microsecond before its started_at, until a renewal shows that it has
-- started. sweep.sql counts no try for a marked job. Prefetching stops at the first job that needs a slot (see the
-- fragment needs_slot) or takes the payloads of its kind past 1 MiB.
-- Parameters: those of claim.sql, and per kind $prefetch integer[], the most jobs to prefetch.
--   In $cursors, a kind's positions may be followed by its queue_turns (see claim_fragments.sql) and their queues.
-- Rows: as in claim.sql. Of each kind, those after the first $free in queue order are prefetched.
-- Locks: up to $free + $prefetch rows of each kind, FOR UPDATE SKIP LOCKED.
-- Index: as in claim.sql.
WITH asked AS MATERIALIZED (
    SELECT *, ($prefetch::integer[])[request.number] AS prefetch FROM (:all_requests) AS request
), found AS MATERIALIZED (:lock_with_prefetch(asked))
:lease_found
