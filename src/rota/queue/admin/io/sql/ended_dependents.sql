-- Finds the jobs that Rota has cancelled because they were to run after these jobs, and the failed jobs whose join has
-- returned the failure of one. Then theirs, and so on. A job that a user has cancelled is not among them.
-- One that has been deleted is, so that its plan can say so.
-- Parameters: $1 ids text[] (uuids), $2 the only tenant text (null: any), $3 limit bigint (null: none).
-- Rows: id, the nearest first, without the given jobs.
-- Locks: none.
-- Index: dependencies_dependents, ended_jobs_pkey and deleted_dependents_pkey, one lookup per job regardless of statistics.
WITH RECURSIVE given(id) AS (
    SELECT DISTINCT unnest(CAST(CAST($1 AS text[]) AS uuid[]))
), reached(id) AS (
    SELECT given.id FROM given
    UNION
    SELECT dependent.id FROM reached CROSS JOIN LATERAL (
        SELECT e.id, e.tenant FROM :"schema".dependencies AS d
        JOIN :"schema".ended_jobs AS e ON e.id BETWEEN d.job_id AND d.job_id
        WHERE d.awaited_id BETWEEN reached.id AND reached.id
          AND CASE e.state WHEN 'cancelled' THEN d.cancels AND e.ended_with_dependency
                           WHEN 'failed' THEN d.final AND d.type = 'join' END
        UNION ALL
        SELECT d.job_id, d.tenant FROM :"schema".deleted_dependents AS d WHERE d.awaited_id = reached.id
        OFFSET 0
    ) AS dependent
    WHERE CAST($2 AS text) IS NULL OR dependent.tenant = CAST($2 AS text)
)
SELECT reached.id FROM reached WHERE reached.id NOT IN (SELECT given.id FROM given) LIMIT CAST($3 AS bigint)
