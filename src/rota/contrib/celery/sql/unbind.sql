-- Deletes bindings. A null matches any value.
-- Parameters: $1 exchange text, $2 routing key text, $3 queue text.
-- Rows: none.
-- Locks: the rows.
-- Index: none; the table is small.
DELETE FROM :"schema".celery_bindings
WHERE exchange = coalesce($1::text, exchange) AND routing_key = coalesce($2::text, routing_key)
  AND queue = coalesce($3::text, queue)
