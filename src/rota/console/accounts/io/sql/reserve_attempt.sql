-- Counts a login attempt as failed before its password is checked, unless the name is locked. The row's lock puts the
-- attempts of all servers in one order, so no more than the allowed number get a row back.
-- Parameters: $1 name hash bytea, $2 allowed attempts integer, $3 lockout in seconds float8, $4 name text or null.
-- Rows: one if the attempt may proceed: locked (it is the last one), password_hash (null without an account or a
--   password).
-- Locks: the name's row.
-- Index: auth_failures_pkey, console_accounts_name.
INSERT INTO :"schema".auth_failures AS f (name_hash, failures, locked, expires_at)
VALUES ($1, 1, $2::integer <= 1, now() + make_interval(secs => $3))
ON CONFLICT (name_hash) DO UPDATE
SET failures = CASE WHEN f.expires_at > now() THEN f.failures + 1 ELSE 1 END,
    locked = CASE WHEN f.expires_at > now() THEN f.failures + 1 ELSE 1 END >= $2,
    expires_at = excluded.expires_at, refusals = 0
WHERE NOT f.locked OR f.expires_at <= now()
RETURNING f.locked, (SELECT a.password_hash FROM :"schema".console_accounts AS a WHERE a.name = $4) AS password_hash
