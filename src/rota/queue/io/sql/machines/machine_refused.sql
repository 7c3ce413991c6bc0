-- Records that an exec server has refused a call.
-- Parameters: $1 service text, $2 machine text, $3 work text, $4 call text, $5 error text, $6 now timestamptz or null.
-- Rows: one, without a value.
-- Locks: the advisory lock of machines.sql.
-- Index: machine_failures_pkey, failing_machines_pkey.
SELECT :"schema".machine_refused('exec', $1, $2, $3, $4, $5, coalesce($6::timestamptz, now()))
