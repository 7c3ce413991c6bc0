-- Returns the ids of the newest jobs that have a step or a signal, at one index lookup each.
-- Parameters: $1 below this id uuid, $2 lowest id uuid, $3 limit integer.
-- Rows: one: ids uuid[], newest first.
-- Locks: none.
-- Index: steps_pkey.
WITH RECURSIVE found (id) AS (
    SELECT $1::uuid
    UNION ALL
    SELECT older.job_id FROM found CROSS JOIN LATERAL (
        SELECT s.job_id FROM :"schema".steps AS s WHERE s.job_id < found.id ORDER BY s.job_id DESC LIMIT 1) AS older
    WHERE older.job_id >= $2::uuid
)
SELECT ARRAY(SELECT id FROM found OFFSET 1 LIMIT $3::integer) AS ids
