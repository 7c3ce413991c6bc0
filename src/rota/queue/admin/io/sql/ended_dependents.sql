-- Finds the jobs that Rota has cancelled because they were to run after these jobs, and the failed jobs whose join has
-- returned the failure of one. Then theirs, and so on. A job that a user has cancelled is not among them.
-- Parameters: $1 ids text[] (uuids), $2 the only tenant text (null: any), $3 limit bigint (null: none).
-- Rows: id, the nearest first, without the given jobs.
-- Locks: none.
-- Index: dependencies_dependents and ended_jobs_pkey, one lookup per job regardless of statistics.
WITH RECURSIVE given(id) AS (
    SELECT DISTINCT unnest(CAST(CAST($1 AS text[]) AS uuid[]))
), reached(id) AS (
    SELECT given.id FROM given
    UNION
    SELECT e.id FROM reached
    JOIN :"schema".dependencies AS d ON d.awaited_id BETWEEN reached.id AND reached.id
    JOIN :"schema".ended_jobs AS e ON e.id BETWEEN d.job_id AND d.job_id
    WHERE (CAST($2 AS text) IS NULL OR e.tenant = CAST($2 AS text))
      AND CASE e.state WHEN 'cancelled' THEN d.cancels AND e.ended_with_dependency
                       WHEN 'failed' THEN d.final END
)
SELECT reached.id FROM reached WHERE reached.id NOT IN (SELECT given.id FROM given) LIMIT CAST($3 AS bigint)
