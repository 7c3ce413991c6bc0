-- Renews the shared count of queued jobs if it is due. See schema/statistics.sql.
-- Parameters: none.
-- Rows: one, empty.
-- Locks: an advisory lock, without waiting, and the rows of queued_counts. It locks no job.
-- Index: none; a renewal scans open_jobs.
SELECT :"schema".count_queued()
