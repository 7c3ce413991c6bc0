-- Returns the step that each job is at: the latest one that is waiting, or else the latest of all.
-- Parameters: $1 ids uuid[], $2 most steps to read of one job integer.
-- Rows: id, name, state and number, for each job that has steps, but not more than $2.
-- Locks: none.
-- Index: steps_pkey. No index has the steps in the order of their numbers.
SELECT given.id, step.name, step.state, step.number
FROM unnest($1::uuid[]) AS given (id) CROSS JOIN LATERAL (
    SELECT s.*, count(*) OVER () AS steps FROM (
        SELECT s.name, s.state, s.number, s.abandoned FROM :"schema".steps AS s
        WHERE s.job_id = given.id AND s.number IS NOT NULL ORDER BY s.name LIMIT $2::integer + 1) AS s
    ORDER BY s.abandoned, s.state <> 'waiting', s.number DESC LIMIT 1
) AS step
WHERE step.steps <= $2
