-- Returns the jobs of a join, or of a job's `after`, with the copies of their outcomes.
-- Parameters: $1 job id uuid, $2 name of the join text (empty: `after`).
-- Rows, in the order in which the jobs were given: awaited_id, kind, state (null: it is open), result text, error,
--   other_tenant boolean, result_notes.
-- Locks: none.
-- Index: dependencies_pkey.
SELECT d.awaited_id, d.kind, d.state, d.result::text, d.error, d.other_tenant, d.result_notes
FROM :"schema".dependencies AS d
WHERE d.job_id = $1::uuid AND d.step = $2::text AND d.type <> 'spawn'
ORDER BY d.position
