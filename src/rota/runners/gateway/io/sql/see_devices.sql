-- Records that devices connected, with the time and the capabilities that they reported.
-- Parameters: $1 distinct device ids text[], $2 capabilities jsonb[], $3 now timestamptz or null.
-- Rows: device_id of each known device.
-- Locks: the devices' rows, in id order.
-- Index: runner_devices_pkey.
WITH known AS MATERIALIZED (
    SELECT d.device_id FROM :"schema".runner_devices AS d
    WHERE d.device_id = ANY ($1::text[]) ORDER BY d.device_id FOR UPDATE
)
UPDATE :"schema".runner_devices AS d SET capabilities = g.capabilities, seen_at = coalesce($3::timestamptz, now())
FROM unnest($1::text[], $2::jsonb[]) AS g(device_id, capabilities) JOIN known ON known.device_id = g.device_id
WHERE d.device_id = g.device_id
RETURNING d.device_id
