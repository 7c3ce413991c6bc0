-- Notifies all replicas that these runners are connected to one of them. A new hello's order is this transaction's id,
-- so a later hello has a higher order on any replica.
-- Parameters: $1 runner ids text[], $2 orders bigint[] (null for a new hello), $3 gateway instance text.
-- Rows: place (the hello's order) for each runner, in parameter order.
-- Locks: none.
-- Index: none.
WITH given AS MATERIALIZED (
    SELECT g.row, g.runner_id, coalesce(g.place, pg_current_xact_id()::text::bigint) AS place
    FROM unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS g(runner_id, place, row)
)
SELECT given.place, pg_notify(:'schema' || '_runners', 'connected:' || json_build_array(
    given.runner_id, $3::text, given.place))::text AS notified
FROM given ORDER BY given.row
