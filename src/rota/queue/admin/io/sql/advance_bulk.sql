-- Records the results of a chunk, in the transaction that handled it.
-- Parameters: $1 id uuid, $2 the next position uuid (null: it was the last chunk), $3 outcomes jsonb, $4 skipped jsonb,
--   $5 dependents bigint, $6 later_dependents bigint, $7 paused bigint.
-- Rows: none.
-- Locks: none beyond that of hold_bulk.sql.
-- Index: bulk_actions_pkey.
UPDATE :"schema".all_bulk_actions AS b
SET position = $2, outcomes = $3, skipped = $4, dependents = $5, later_dependents = $6, paused = $7,
    progressed_at = now(),
    state = CASE WHEN $2::uuid IS NULL THEN 'done' ELSE b.state END,
    ended_at = CASE WHEN $2::uuid IS NULL THEN now() END
WHERE b.id = $1
