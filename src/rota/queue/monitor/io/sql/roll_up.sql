-- Advances the rollup of ended jobs by one step. See schema/statistics.sql.
-- Parameters: $1 approximate number of jobs in a step integer.
-- Rows: one: more boolean (another step can follow at once).
-- Locks: an advisory lock, without waiting, and the rows of the summaries. It locks no job.
-- Index: ended_jobs_age.
SELECT :"schema".roll_up($1) AS more
