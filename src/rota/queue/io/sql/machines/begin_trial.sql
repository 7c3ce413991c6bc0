-- Takes the trial of a resting exec server, if it is due.
-- Parameters: $1 service text, $2 machine text, $3 now timestamptz or null.
-- Rows: one: taken boolean.
-- Locks: the advisory lock of machines.sql, if it is free.
-- Index: failing_machines_pkey.
SELECT :"schema".begin_machine_trial('exec', $1, $2, coalesce($3::timestamptz, now())) AS taken
