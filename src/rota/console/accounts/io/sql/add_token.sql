-- Stores an API token, unless its account has too many.
-- Parameters: $secret_hash bytea, $account_id bigint, $account_name text, $name text, $role text, $tenant text or null,
--   $payloads boolean, $valid_s float8 or null (its lifetime), $tokens_max integer (of an account).
-- Rows: one if it was stored: the fields of Token.
-- Locks: the new row.
-- Index: console_accounts_pkey, console_tokens_account.
INSERT INTO :"schema".console_tokens (secret_hash, account_id, name, role, tenant, payloads, expires_at)
SELECT $secret_hash, a.id, $name, $role, $tenant, $payloads, now() + make_interval(secs => $valid_s)
FROM :"schema".console_accounts AS a
WHERE a.id = $account_id
  AND (SELECT count(*) FROM :"schema".console_tokens AS t WHERE t.account_id = $account_id) < $tokens_max::integer
FOR KEY SHARE
RETURNING id, $account_name::text AS account, name, role, tenant, payloads, created_at, used_at, expires_at,
          false AS expired
