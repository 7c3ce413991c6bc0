-- Returns the queues of the jobs of these kinds that name no queue themselves.
-- Parameters: $1 kinds text[].
-- Rows: kind and queues text[], for each kind that a worker has declared.
-- Locks: none.
-- Index: none; declared_kinds has one row for each kind.
SELECT d.kind, array_agg(d.queue ORDER BY d.queue) AS queues
FROM :"schema".default_queues() AS d WHERE d.kind = ANY ($1::text[]) GROUP BY d.kind
