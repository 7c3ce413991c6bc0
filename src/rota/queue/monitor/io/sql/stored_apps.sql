-- Lists the app that declared each kind last. The previous release has no such column, so it is read from the row's JSON.
-- Parameters: none.
-- Rows: kind, app (JSON text, as in servers.origins), for each kind whose app is known.
-- Locks: none.
-- Index: none; the table holds one row for each kind.
SELECT d.kind, declared.app
FROM :"schema".declared_kinds AS d CROSS JOIN LATERAL (SELECT to_jsonb(d) ->> 'app' AS app) AS declared
WHERE declared.app IS NOT NULL
