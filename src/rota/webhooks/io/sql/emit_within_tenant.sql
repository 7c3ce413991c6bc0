-- Emits an event to those subscribers that belong to its tenant, and not to the targets of the deployment.
-- Parameters: $1 type text, $2 data text (JSON), $3 tenant text. `arguments.event` has checked them.
-- Rows: one: id, deliveries.
-- Locks: the new rows.
-- Index: webhook_targets_tenant.
SELECT event.id, event.deliveries
FROM :"schema".webhook_fan_out($1::text, $2::text::jsonb, $3::text, ARRAY(
    SELECT t.id FROM :"schema".webhook_targets AS t WHERE t.tenant = $3
    INTERSECT
    SELECT unnest(:"schema".webhook_subscribers($1, $3)))) AS event
