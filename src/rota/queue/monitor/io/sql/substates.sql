-- Returns why each of these jobs is not due.
-- Parameters: $1 ids uuid[], $2 now timestamptz.
-- Rows: id and substate text (null: it is due or running) of each open job.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT o.id, :substate($2::timestamptz) AS substate
FROM :"schema".open_jobs AS o
WHERE o.id = ANY ($1::uuid[])
