-- Lists the machines that rest and have not left their pool.
-- Parameters: $1 live_s float8 (a worker is running if it registered within this time).
-- Rows: at most 1,000, the latest failure first: the fields of FailingMachine.
-- Locks: none.
-- Index: none; the table is small.
SELECT pool, service, machine, last_error, resting_since, only_tenant FROM :"schema".failing_machines
WHERE CASE WHEN resting_since IS NOT NULL THEN NOT :"schema".machine_has_left(pool, machine, failed_at, $1) END
ORDER BY failed_at DESC LIMIT 1000
