-- Returns the state of jobs whose results are awaited. It reads the view, which needs the fewest privileges.
-- Parameters: $1 ids uuid[].
-- Rows: id, kind, state, result, result_notes and last_error of each job that exists or whose key has kept its outcome.
--   An open job has only the first three.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey (for BETWEEN, see finish.sql).
WITH found AS (
    SELECT j.id, j.kind, j.state, j.result, j.result_notes,
           CASE WHEN j.finished_at IS NOT NULL THEN j.last_error END AS last_error
    FROM unnest($1::uuid[]) AS given(id) JOIN :"schema".jobs AS j ON j.id BETWEEN given.id AND given.id
)
SELECT * FROM found
UNION ALL
SELECT missing.id, k.kind, k.state, k.result, k.result_notes, k.error
FROM (SELECT unnest($1::uuid[]) EXCEPT SELECT found.id FROM found) AS missing(id)
CROSS JOIN LATERAL :"schema".kept_result(missing.id) AS k
