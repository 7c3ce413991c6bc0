-- Returns the most recently failed jobs.
-- Parameters: $1 tenant text (selects its jobs and those without a tenant; null: all), $2 limit integer, $3 maximum
--   length of an error integer.
-- Rows, newest first: id, kind, tenant, tries, finished_at, error.
-- Locks: none.
-- Index: ended_jobs_not_done, which leaves out the jobs that succeeded.
SELECT e.id, e.kind, e.tenant, e.tries, e.finished_at, left(coalesce(e.last_error, ''), $3) AS error
-- OFFSET 0 keeps the planner from using ended_jobs_age for the order, and reading every success since the last failure.
FROM (SELECT * FROM :"schema".ended_jobs AS f WHERE f.state = 'failed' OFFSET 0) AS e
WHERE $1::text IS NULL OR e.tenant IS NULL OR e.tenant = $1
ORDER BY e.finished_at DESC, e.id DESC
LIMIT $2
