-- Returns the first jobs that a job still waits for, in each of some joins or in its `after`.
-- Parameters: $1 id uuid, $2 names of the joins text[] ('' for after), $3 most jobs of each integer.
-- Rows, in order: step, id, kind, state (null: deleted), run_after, is_uncopied boolean (it has ended, and nothing is
--   about to copy its outcome to the job that waits), key_stage.
-- Locks: none.
-- Index: dependencies_open, the primary keys.
SELECT given.step, d.awaited_id AS id, d.kind, j.state, j.key_stage, :clamped(j.run_after) AS run_after,
       (j.state IN ('queued', 'leased')) IS NOT TRUE AND NOT (SELECT :"schema".has_dependency_changes()) AS is_uncopied
FROM unnest($2::text[]) WITH ORDINALITY AS given(step, number) CROSS JOIN LATERAL (
    SELECT d.awaited_id, d.kind, d.position FROM :"schema".dependencies AS d
    WHERE d.job_id = $1::uuid AND d.step = given.step AND d.state IS NULL AND d.type <> 'spawn'
    ORDER BY d.position LIMIT $3::integer
) AS d LEFT JOIN LATERAL (
    SELECT j.state, j.key_stage, j.run_after FROM (:job_by_id(jobs, d.awaited_id)) AS j
) AS j ON true
ORDER BY given.number, d.position
