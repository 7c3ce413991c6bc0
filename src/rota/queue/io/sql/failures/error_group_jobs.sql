-- Returns the newest jobs that had a try in an error group, each with its last such try. Only the first one that has a
-- traceback carries it.
-- Parameters: $1 fingerprint text, $2 tenants text[] ('' stands for no tenant; null: all), $3 limit integer,
--   $4 the reader's tenant text (null: none), who gets only its own tracebacks.
-- Rows, newest first: id, tenant, state, failed_tries, error, failed_at, traceback.
-- Locks: none.
-- Index: job_errors_group, or job_errors_tenant for each tenant; then the primary keys of the jobs and of tries.
WITH newest AS MATERIALIZED (:newest_of_group($1, $2::text[], $3))
SELECT j.id, j.tenant, j.state, newest.tries AS failed_tries, left(coalesce(t.error, j.last_error, ''), 500) AS error,
       coalesce(t.ended_at, j.finished_at) AS failed_at,
       CASE WHEN count(shown.traceback) OVER (ORDER BY j.id DESC) = 1 THEN shown.traceback END AS traceback
FROM newest
CROSS JOIN LATERAL (:job_by_id(jobs, newest.job_id)) AS j
LEFT JOIN LATERAL (
    SELECT * FROM :"schema".tries AS try WHERE try.job_id = newest.job_id AND try.epoch = newest.epoch LIMIT 1
) AS t ON true
CROSS JOIN LATERAL (SELECT CASE WHEN $4::text IS NULL OR j.tenant = $4 THEN t.traceback END AS traceback) AS shown
WHERE :shows_errors(j, $4)
ORDER BY j.id DESC
