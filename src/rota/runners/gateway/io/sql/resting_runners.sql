-- Lists the connected runners of all replicas that rest for all tenants.
-- Parameters: none.
-- Rows: runner_id, target, free_slots.
-- Locks: none.
-- Index: runner_connections_gateway, open_jobs_runner_held.
SELECT c.runner_id, c.target, c.free_slots FROM :"schema".connected_runners AS c WHERE c.takes_work AND :is_resting(c)
