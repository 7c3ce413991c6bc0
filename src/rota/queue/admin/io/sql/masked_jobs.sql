-- Returns the JSON values of jobs, in which a mask finds their hidden values.
-- Parameters: $1 ids uuid[], $2 most bytes of a job's payload, and of its result, integer (null: any size).
-- Rows, for each job that exists: id, kind, tenant, trace, progress text, and payload and result text, which are '' if
--   they were not read. A compressed value can have more than $2 characters: it is cut after one more.
-- Locks: none.
-- Index: the primary keys, one lookup per id regardless of statistics.
SELECT given.id, j.kind, j.tenant, j.trace, j.progress::text,
       CASE WHEN $2::integer IS NULL THEN j.payload::text
            WHEN pg_column_size(j.payload) > $2 THEN '' ELSE left(j.payload::text, $2 + 1) END AS payload,
       CASE WHEN $2 IS NULL THEN j.result::text
            WHEN pg_column_size(j.result) > $2 THEN '' ELSE left(j.result::text, $2 + 1) END AS result
FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (:job_by_id(jobs, given.id)) AS j
