-- Adds a tenant's version of an entry of the deployment to the audit log. It has neither a token nor an address.
-- Parameters: $1 actor text, $2 tenant text, $3 action text, $4 details text (JSON).
-- Rows: none.
-- Locks: the new row.
-- Index: none.
INSERT INTO :"schema".console_audit (actor, tenant, action, outcome, details, is_copy)
VALUES ($1, $2, $3, 'ok', $4::text::jsonb, true)
