-- Records how far the filter of a bulk action has been checked, unless another server has checked those jobs.
-- Parameters: $1 id uuid, $2 unchecked_below uuid as the caller read it, $3 its new value uuid (null: all are checked).
-- Rows: none.
-- Locks: the row.
-- Index: bulk_actions_pkey.
UPDATE :"schema".all_bulk_actions AS b SET unchecked_below = $3, progressed_at = now()
WHERE b.id = $1 AND b.state = 'running' AND b.unchecked_below = $2
