-- Checks whether the deployment uses runners.
-- Parameters: none.
-- Rows: one: in_use boolean.
-- Locks: none.
-- Index: none; it reads at most one row of each table.
SELECT EXISTS (SELECT FROM :"schema".gateways) OR EXISTS (SELECT FROM :"schema".runner_devices)
       OR EXISTS (SELECT FROM :"schema".runner_jobs) AS in_use
