-- Finds the job that has the turn of an order key. It runs on any driver's connection.
-- Parameters: $1 order key text.
-- Rows: id, if there is such a job.
-- Locks: none.
-- Index: open_jobs_order_key.
SELECT id FROM :"schema".open_jobs WHERE order_key = CAST($1 AS text) AND has_turn
