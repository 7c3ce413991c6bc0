-- Returns which of some jobs still need their journals: the open ones, and those that a manual retry would continue
-- after a finished step. One snapshot sees both tables, so a job that is being retried is found in one of them.
-- Parameters: $1 job ids uuid[].
-- Rows: id.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey, steps_pkey.
SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY($1::uuid[])
UNION ALL
SELECT e.id FROM :"schema".ended_jobs AS e
WHERE e.id = ANY($1::uuid[]) AND e.state <> 'done'
  AND EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = e.id AND s.type = 'step' AND s.state = 'done')
