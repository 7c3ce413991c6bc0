-- Locks a bulk action for one chunk, unless it has ended or another server has handled that chunk.
-- Parameters: $1 id uuid, and as the caller read them, $2 position uuid or null and $3 outcomes jsonb.
-- Rows: one if the chunk is the caller's to handle: id.
-- Locks: the row, until the transaction ends.
-- Index: bulk_actions_pkey.
SELECT b.id FROM :"schema".all_bulk_actions AS b
WHERE b.id = $1 AND b.state = 'running' AND b.position IS NOT DISTINCT FROM $2 AND b.outcomes = $3::jsonb
FOR UPDATE
