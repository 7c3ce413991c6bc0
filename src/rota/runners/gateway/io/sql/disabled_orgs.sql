-- Lists disabled organisations.
-- Parameters: $1 org_ids text[] or null (all), $2 limit integer.
-- Rows: org_id, disabled_at, reason of each, ordered by org_id.
-- Locks: none.
-- Index: disabled_organisations_pkey.
SELECT d.org_id, d.disabled_at, d.reason FROM :"schema".disabled_organisations AS d
WHERE $1::text[] IS NULL OR d.org_id = ANY ($1::text[])
ORDER BY d.org_id LIMIT $2
