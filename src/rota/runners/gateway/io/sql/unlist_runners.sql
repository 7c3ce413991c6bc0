-- Detaches the rows of runners that have left a replica, unless another replica has listed them since. tidy.sql deletes them.
-- Parameters: $1 gateway instance text, $2 runner ids text[].
-- Rows: none.
-- Locks: the rows, in id order.
-- Index: runner_connections_pkey.
UPDATE :"schema".runner_connections SET gateway_instance = '', takes_work = false, stopped_at = now()
WHERE runner_id = ANY (ARRAY(
    SELECT c.runner_id FROM :"schema".runner_connections AS c
    WHERE c.gateway_instance = $1 AND c.runner_id = ANY ($2::text[]) ORDER BY c.runner_id FOR UPDATE))
