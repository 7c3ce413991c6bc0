-- Deletes an API token.
-- Parameters: $1 id bigint, $2 only of this account text or null, $3 only of this tenant's accounts text or null, $4
--   only if limited to this tenant text or null.
-- Rows: one if it was deleted: the fields of Token.
-- Locks: the deleted row.
-- Index: console_tokens_pkey, console_accounts_pkey.
DELETE FROM :"schema".console_tokens AS t USING :"schema".console_accounts AS a
WHERE t.id = $1 AND a.id = t.account_id AND ($2::text IS NULL OR a.name = $2)
  -- An account that has moved may have tokens of its previous tenant.
  AND ($3::text IS NULL OR (a.tenant = $3 AND coalesce(t.tenant, $3) = $3))
  AND ($4::text IS NULL OR $4 IN (t.tenant, a.tenant))
RETURNING t.id, a.name AS account, t.name, t.role, t.tenant, t.payloads, t.created_at, t.used_at, t.expires_at,
          coalesce(t.expires_at <= now(), false) AS expired
