-- Returns one bulk action.
-- Parameters: $1 id uuid, $2 tenant text (only if a user of this tenant started it; null: any).
-- Rows: one if it exists: the columns of all_bulk_actions, and now.
-- Locks: none.
-- Index: bulk_actions_pkey.
SELECT b.id, b.created_at, b.as_of, b.progressed_at, b.ended_at, b.claimed_at, b.total, b.total_exact, b.position,
       b.action, b.state, b.tenant, b.created_by, b.aborted_by, b.claimed_by, b.error, b.filter, b.outcomes, b.skipped,
       b.to_queue, b.dependents, b.later_dependents, b.paused, b.unchecked_below, now() AS now
FROM :"schema".all_bulk_actions AS b WHERE b.id = $1 AND ($2::text IS NULL OR b.tenant = $2)
