-- Reads one page of the step results, signals and received messages whose notes may name a class.
-- Parameters: $1 job ids uuid[], $2 limit integer, $3 job id uuid and $4 name text of the previous page's last row, or null.
-- Rows: job_id, name, value, notes.
-- Locks: none.
-- Index: steps_pkey.
SELECT s.job_id, s.name, s.result AS value, s.result_notes AS notes
FROM :"schema".steps AS s
WHERE s.job_id = ANY ($1::uuid[]) AND s.result IS NOT NULL AND s.result_notes IS NOT NULL AND NOT s.abandoned
  AND ($3::uuid IS NULL OR (s.job_id, s.name) > ($3::uuid, $4::text))
ORDER BY s.job_id, s.name
LIMIT $2::integer
