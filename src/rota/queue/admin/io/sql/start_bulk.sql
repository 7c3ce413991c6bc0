-- Stores a new bulk action, and deletes some that ended longer ago than their retention.
-- Parameters: $1 action text, $2 filter jsonb, $3 as_of timestamptz, $4 tenant text or null, $5 user text, $6 total
--   bigint, $7 total_exact boolean, $8 retention in seconds float8, $9 to_queue text or null,
--   $10 unchecked_below uuid or null.
-- Rows: one: the columns of all_bulk_actions, and now.
-- Locks: the deleted rows, FOR UPDATE SKIP LOCKED.
-- Index: bulk_actions_ended.
WITH pruned AS (
    DELETE FROM :"schema".all_bulk_actions AS b WHERE b.id = ANY (ARRAY(
        SELECT old.id FROM :"schema".all_bulk_actions AS old
        WHERE old.ended_at < now() - make_interval(secs => $8) LIMIT 100 FOR UPDATE SKIP LOCKED))
)
INSERT INTO :"schema".all_bulk_actions
    (id, action, filter, as_of, tenant, created_by, total, total_exact, to_queue, unchecked_below)
VALUES ((:"schema".uuid_v7_head(clock_timestamp(), 0) || :"schema".uuid_v7_tail())::uuid, $1::text, $2::jsonb,
        $3::timestamptz, $4::text, $5::text, $6::bigint, $7::boolean, $9::text, $10::uuid)
RETURNING id, created_at, as_of, progressed_at, ended_at, claimed_at, total, total_exact, position, action, state,
          tenant, created_by, aborted_by, claimed_by, error, filter, outcomes, skipped, to_queue,
          dependents, later_dependents, paused, unchecked_below, now() AS now
