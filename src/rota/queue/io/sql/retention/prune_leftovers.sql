-- Deletes a chunk of the rows that prune.sql has left of the jobs that it deleted. See schema/job_rows.sql.
-- Parameters: $1 limit integer.
-- Rows: one: removed integer (if it is below $1, none are left).
-- Locks: the jobs' rows in deleted_jobs, FOR UPDATE SKIP LOCKED, and the removed rows.
-- Index: deleted_jobs_pkey, and the primary key of each table.
SELECT :"schema".delete_leftovers($1::integer) AS removed
