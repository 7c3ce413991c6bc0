-- Finds the descendants of these jobs, whether they are open or have ended.
-- The children that a job has added since its compensation began are left out.
-- Parameters: $1 ids uuid[], $2 include those children boolean.
-- Rows: id and is_open of each descendant. The given jobs are included, as not open.
-- Locks: none.
-- Index: open_jobs_parent, ended_jobs_parent and open_jobs_pkey.
SELECT d.id, d.is_open FROM :"schema".descendants($1::uuid[], $2::boolean) AS d
