-- Stores which of a worker's running jobs wait for other jobs.
-- Parameters: $1 holder text, $2 waits text (a JSON array of HandlerWait).
-- Rows: none.
-- Locks: the worker's row.
-- Index: servers_pkey.
UPDATE :"schema".servers AS s SET handler_waits = nullif($2::text::jsonb, '[]') WHERE s.holder = $1
