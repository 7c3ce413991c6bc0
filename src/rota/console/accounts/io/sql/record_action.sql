-- Adds an entry to the audit log, and deletes a few of the oldest ones if their retention has passed.
-- Parameters: $actor text, $token text or null (its name), $tenant text or null, $action text, $outcome text, $address
--   text or null, $details text (JSON), $keep_s float8 (null: delete nothing), $prune_max integer (the most entries to
--   delete).
-- Rows: none.
-- Locks: the deleted rows. Locked rows are skipped.
-- Index: console_audit_pkey, which is in time order.
WITH pruned AS (
    DELETE FROM :"schema".console_audit WHERE id = ANY (ARRAY(
        SELECT e.id FROM :"schema".console_audit AS e
        WHERE e.id = ANY (ARRAY(SELECT o.id FROM :"schema".console_audit AS o ORDER BY o.id LIMIT $prune_max))
          AND e.at < now() - make_interval(secs => $keep_s)
        FOR UPDATE SKIP LOCKED))
)
INSERT INTO :"schema".console_audit (actor, token, tenant, action, outcome, address, details)
VALUES ($actor, $token, $tenant, $action, $outcome, $address, $details::text::jsonb)
