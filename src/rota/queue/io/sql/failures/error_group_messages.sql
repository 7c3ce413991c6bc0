-- Returns the last errors of the newest jobs that had a try in an error group.
-- Parameters: $1 fingerprint text, $2 tenants text[] ('' stands for no tenant; null: all), $3 limit integer,
--   $4 the reader's tenant text (null: none).
-- Rows, newest first: id, state, error (null if the job's last failure had another cause, or the reader may not see it).
-- Locks: none.
-- Index: job_errors_group, or job_errors_tenant for each tenant; then the primary keys of the jobs.
WITH newest AS MATERIALIZED (:newest_of_group($1, $2::text[], $3))
SELECT j.id, j.state, CASE WHEN newest.latest AND :shows_errors(j, $4::text) THEN j.last_error END AS error
FROM newest CROSS JOIN LATERAL (:job_by_id(jobs, newest.job_id)) AS j
ORDER BY j.id DESC
