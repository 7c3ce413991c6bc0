-- Enables an organisation and notifies the gateways, which poll for its queued jobs.
-- Parameters: $1 org_id text, $2 now timestamptz or null.
-- Rows: org_id; none if it was not disabled.
-- Locks: the row.
-- Index: disabled_organisations_pkey.
WITH enabled AS (
    DELETE FROM :"schema".disabled_organisations AS d WHERE d.org_id = $1 RETURNING d.org_id
), audited AS (
    INSERT INTO :"schema".runner_audit (at, org_id, event)
    SELECT coalesce($2::timestamptz, now()), enabled.org_id, 'organisation enabled' FROM enabled
), notified AS (
    SELECT pg_notify(:'schema' || '_runners', 'enabled:' || enabled.org_id) FROM enabled
)
SELECT enabled.org_id, (SELECT count(*) FROM notified) AS notified FROM enabled
