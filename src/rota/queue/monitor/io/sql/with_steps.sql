-- Returns those of the given jobs that have a step. A row without a number is a signal that no wait has received.
-- Parameters: $1 ids uuid[].
-- Rows: one: ids uuid[], newest first.
-- Locks: none.
-- Index: steps_pkey, one lookup per id. The order by name rules out a scan of the table.
SELECT ARRAY(
    SELECT given.id FROM unnest($1::uuid[]) AS given (id) CROSS JOIN LATERAL (
        SELECT FROM :"schema".steps AS s WHERE s.job_id = given.id AND s.number IS NOT NULL ORDER BY s.name LIMIT 1) AS step
    ORDER BY given.id DESC) AS ids
