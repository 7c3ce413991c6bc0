-- Returns those of the given jobs that wait in their worker for a slot.
-- Parameters: $1 ids uuid[].
-- Rows: id of each such job.
-- Locks: none.
-- Index: open_jobs_lease. It reads all leased rows.
SELECT p.id FROM (:prefetched_jobs) AS p WHERE p.id = ANY ($1::uuid[])
