-- Picks the running bulk action that has waited longest for its next chunk. The claim only keeps servers from searching
-- for the same jobs; hold_bulk.sql decides which server changes them.
-- Parameters: $1 server text, $2 seconds after which another server's claim lapses float8.
-- Rows: at most one: the columns of all_bulk_actions, and now.
-- Locks: the row, FOR UPDATE SKIP LOCKED.
-- Index: bulk_actions_running.
UPDATE :"schema".all_bulk_actions AS b SET claimed_by = $1, claimed_at = now()
WHERE b.id = (
    SELECT r.id FROM :"schema".all_bulk_actions AS r
    WHERE r.state = 'running'
      AND (r.claimed_by IS NULL OR r.claimed_by = $1 OR r.claimed_at <= now() - make_interval(secs => $2))
    ORDER BY r.claimed_at NULLS FIRST, r.id LIMIT 1
    FOR UPDATE SKIP LOCKED)
RETURNING b.id, b.created_at, b.as_of, b.progressed_at, b.ended_at, b.claimed_at, b.total, b.total_exact, b.position,
          b.action, b.state, b.tenant, b.created_by, b.aborted_by, b.claimed_by, b.error, b.filter, b.outcomes,
          b.skipped, b.to_queue, b.dependents, b.later_dependents, b.paused, b.unchecked_below, now() AS now
