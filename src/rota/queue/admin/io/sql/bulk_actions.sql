-- Returns one page of bulk actions, newest first.
-- Parameters: $1 tenant text (only those that its users started; null: all), $2 below this id uuid (null: from the
--   newest), $3 limit integer.
-- Rows: the columns of all_bulk_actions, and now.
-- Locks: none.
-- Index: bulk_actions_pkey or bulk_actions_tenant.
SELECT b.id, b.created_at, b.as_of, b.progressed_at, b.ended_at, b.claimed_at, b.total, b.total_exact, b.position,
       b.action, b.state, b.tenant, b.created_by, b.aborted_by, b.claimed_by, b.error, b.filter, b.outcomes, b.skipped,
       b.to_queue, b.dependents, b.later_dependents, b.paused, b.unchecked_below, now() AS now
FROM :"schema".all_bulk_actions AS b
WHERE ($1::text IS NULL OR b.tenant = $1) AND ($2::uuid IS NULL OR b.id < $2)
ORDER BY b.id DESC
LIMIT $3
