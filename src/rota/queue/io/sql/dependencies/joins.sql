-- Returns the jobs of a job's joins, so that a replay needs no query for each. Joins past a size are left out.
-- Parameters: $1 job id uuid, $2 most bytes of results and errors bigint.
-- Rows, by join and in the order of its jobs: the name of the join, followed by the columns of dependencies.sql.
-- Locks: none.
-- Index: dependencies_pkey.
SELECT d.step, d.awaited_id, d.kind, d.state, d.result, d.error, d.other_tenant, d.result_notes
FROM (
    SELECT d.*, sum(100 + length(concat(d.result, d.result_notes, d.error))) OVER (ORDER BY d.step) AS total
    FROM (SELECT d.step, d.position, d.awaited_id, d.kind, d.state, d.result::text, d.error, d.other_tenant, d.result_notes
          FROM :"schema".dependencies AS d WHERE d.job_id = $1::uuid AND d.type = 'join'
          OFFSET 0) AS d  -- Each result is printed once, although it is used twice.
) AS d
WHERE d.total <= $2::bigint
ORDER BY d.step, d.position
