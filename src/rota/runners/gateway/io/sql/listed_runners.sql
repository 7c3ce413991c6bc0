-- Returns the runners that are listed for one replica.
-- Parameters: $1 gateway instance text.
-- Rows: runner_id.
-- Locks: none.
-- Index: runner_connections_gateway.
SELECT c.runner_id FROM :"schema".runner_connections AS c WHERE c.gateway_instance = $1
