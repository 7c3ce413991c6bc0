-- Lists entries of the audit log, newest first. A search looks at a bounded number of entries.
-- Parameters: $1 tenant text or null (all, without the tenants' copies), $2 before this id bigint, $3 search text,
--   $4 limit integer, $5 most entries to look at integer.
-- Rows: the fields of Entry, matches, is_last. The last entry within the bound is returned even if it does not match, so
--   that the caller can continue from it.
-- Locks: none.
-- Index: console_audit_pkey, or console_audit_tenant for a tenant.
SELECT e.id, e.at, e.actor, e.token, e.tenant, e.action, e.outcome, e.address, e.details::text AS details, e.matches,
       e.position = $5 AS is_last
FROM (
    SELECT r.*, row_number() OVER (ORDER BY r.id DESC) AS position,
           strpos(lower(concat_ws(' ', r.actor, r.token, r.tenant, r.action, r.outcome, r.address, r.details)),
                  lower($3)) > 0 AS matches
    FROM (
        (SELECT * FROM :"schema".console_audit WHERE $1::text IS NULL AND id < $2 AND NOT is_copy
         ORDER BY id DESC LIMIT $5::integer)
        UNION ALL
        -- This is tenant = $1 AND id < $2, written so that the plan cannot filter the whole primary key instead.
        (SELECT * FROM :"schema".console_audit WHERE tenant >= $1 AND (tenant, id) < ($1, $2)
         ORDER BY tenant DESC, id DESC LIMIT $5::integer)
    ) AS r
) AS e
WHERE e.matches OR e.position = $5
ORDER BY e.id DESC LIMIT $4
