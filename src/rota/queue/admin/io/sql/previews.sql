-- Returns the beginning of each job's payload, for a list.
-- Parameters: $1 ids uuid[], $2 stored bytes above which a payload is not read integer, $3 most characters integer.
-- Rows: id and preview text of each job that exists. The preview of a payload that was not read is ''.
-- Locks: none.
-- Index: the primary keys, one lookup per id regardless of statistics.
SELECT given.id, job.preview
FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
    SELECT CASE WHEN pg_column_size(j.payload) > $2 THEN '' ELSE left(j.payload::text, $3) END AS preview
    FROM (:job_by_id(jobs, given.id)) AS j
) AS job
