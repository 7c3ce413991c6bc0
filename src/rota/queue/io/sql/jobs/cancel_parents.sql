-- Records that the later children of these jobs are cancelled: see schema/cancellations.sql.
-- Parameters: $1 ids uuid[] (ascending), $2 reason text.
-- Rows: id of each job that was not recorded before.
-- Locks: the new rows.
-- Index: open_jobs_pkey, ended_jobs_pkey, cancelled_parents_pkey.
INSERT INTO :"schema".cancelled_parents (job_id, reason)
SELECT given.id, $2::text FROM unnest($1::uuid[]) AS given(id) WHERE :"schema".job_exists(given.id)
ON CONFLICT DO NOTHING
RETURNING job_id AS id
