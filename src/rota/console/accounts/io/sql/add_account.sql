-- Adds an account, unless its name is taken.
-- Parameters: $name text, $role text, $tenant text or null, $payloads boolean, $password_hash text or null, $sso
--   boolean, $subject text or null.
-- Rows: one if it was added: id.
-- Locks: the new row.
-- Index: console_accounts_name.
INSERT INTO :"schema".console_accounts (name, role, tenant, payloads, password_hash, sso, sso_subject)
VALUES ($name, $role, $tenant, $payloads, $password_hash, $sso, $subject)
ON CONFLICT (name) DO NOTHING
RETURNING id
