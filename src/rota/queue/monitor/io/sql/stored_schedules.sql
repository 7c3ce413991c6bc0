-- Reads one page of the stored schedules, including the paused ones.
-- Parameters: $1 limit integer, $2 tenant text and $3 name text of the previous page's last row, or null.
-- Rows: tenant, name, kind, payload, notes.
-- Locks: none.
-- Index: schedules_pkey.
SELECT s.tenant, s.name, s.kind, s.payload::text, s.payload_notes AS notes
FROM :"schema".schedules AS s
WHERE (s.tenant, s.name) > (coalesce($2::text, ''), coalesce($3::text, ''))
ORDER BY s.tenant, s.name
LIMIT $1::integer
