-- Finds the account of a user of the OpenID Connect provider, and ties it to that user. The subject decides. The e-mail
-- address matches only an account that has no subject yet, so an address that is given to another person later does not
-- pass the account on. A name may have a tenant's suffix after the address. The plain name comes first, because
-- only the deployment can give it, and then the oldest account.
-- Parameters: $1 issuer text, $2 subject text, $3 verified e-mail address text or null.
-- Rows: at most one: name.
-- Locks: the account.
-- Index: console_accounts_sso_subject, console_accounts_name, console_accounts_pkey.
UPDATE :"schema".console_accounts AS a SET sso_issuer = $1, sso_subject = $2
WHERE a.id = coalesce((SELECT s.id FROM :"schema".console_accounts AS s WHERE s.sso_subject = $2),
                      (SELECT n.id FROM :"schema".console_accounts AS n
                       WHERE (n.name = $3 OR (n.name > $3 || '+' AND n.name < $3 || ','))
                         AND n.sso AND n.sso_subject IS NULL
                       ORDER BY n.name <> $3, n.id LIMIT 1))
  AND a.sso AND coalesce(a.sso_subject, $2) = $2 AND coalesce(a.sso_issuer, $1) = $1
RETURNING a.name
