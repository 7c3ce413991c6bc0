-- Ends a running bulk action before its last chunk. A chunk in progress commits first, and no other follows.
-- Parameters: $1 id uuid, $2 tenant text (only if a user of this tenant started it; null: any), $3 state text (a final
--   one), $4 aborted_by text or null, $5 error text or null.
-- Rows: none.
-- Locks: the row.
-- Index: bulk_actions_pkey.
UPDATE :"schema".all_bulk_actions AS b SET state = $3, ended_at = now(), aborted_by = $4, error = $5
WHERE b.id = $1 AND ($2::text IS NULL OR b.tenant = $2) AND b.state = 'running'
