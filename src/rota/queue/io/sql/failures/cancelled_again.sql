-- Finds the retried jobs that the commit cancels again, because a job in their `after` list has not succeeded or is
-- cancelled again itself. The answer is the same before and after that commit.
-- It also runs on an application's connection, with any driver.
-- Parameters: $1 ids text[] (uuids) of jobs that were just retried.
-- Rows: id. They include the dependents of these jobs that were not given.
-- Locks: none.
-- Index: dependencies_cancelling, dependencies_dependents, one lookup per job regardless of statistics.
WITH RECURSIVE cancelled(id) AS (
    SELECT d.job_id FROM unnest(CAST(CAST($1 AS text[]) AS uuid[])) AS given(id)
    JOIN :"schema".dependencies AS d ON d.job_id BETWEEN given.id AND given.id WHERE d.cancels AND d.state <> 'done'
    UNION
    SELECT d.job_id FROM cancelled
    JOIN :"schema".dependencies AS d ON d.awaited_id BETWEEN cancelled.id AND cancelled.id
    WHERE d.cancels AND d.state IS NULL
)
SELECT cancelled.id FROM cancelled
