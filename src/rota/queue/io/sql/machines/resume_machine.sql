-- Ends the rest of a machine, for all services.
-- Parameters: $1 machine text.
-- Rows: service, for each that it rested from.
-- Locks: the deleted rows.
-- Index: none; the table is small.
DELETE FROM :"schema".failing_machines WHERE machine = $1 AND resting_since IS NOT NULL RETURNING service
