-- Locks a device.
-- Parameters: $1 device_id text.
-- Rows: name; none if it is unknown.
-- Locks: the row.
-- Index: runner_devices_pkey.
SELECT d.name FROM :"schema".runner_devices AS d WHERE d.device_id = $1 FOR NO KEY UPDATE
