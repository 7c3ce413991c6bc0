-- Finds a job that this one runs after and that did not succeed, so that a retry would be cancelled again.
-- Parameters: $1 id uuid.
-- Rows: at most one: id uuid, is_deleted boolean.
-- Locks: none.
-- Index: dependencies_cancelling, the primary keys of the jobs.
SELECT d.awaited_id AS id, NOT EXISTS (SELECT FROM :"schema".jobs AS j WHERE j.id = d.awaited_id) AS is_deleted
FROM :"schema".dependencies AS d WHERE d.job_id = $1::uuid AND d.cancels AND d.state <> 'done'
ORDER BY d.position LIMIT 1
