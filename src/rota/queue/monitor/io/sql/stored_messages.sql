-- Reads one page of the unread messages whose notes may name a class.
-- Parameters: $1 job ids uuid[], $2 limit integer, $3 job id uuid and $4 number bigint of the previous page's last row,
--   or null.
-- Rows: job_id, number, value, notes.
-- Locks: none.
-- Index: messages_pkey.
SELECT m.job_id, m.number, m.value, m.notes
FROM :"schema".messages AS m
WHERE m.job_id = ANY ($1::uuid[]) AND m.value IS NOT NULL AND m.notes IS NOT NULL
  AND ($3::uuid IS NULL OR (m.job_id, m.number) > ($3::uuid, $4::bigint))
ORDER BY m.job_id, m.number
LIMIT $2::integer
