-- Records that the end of a job has been reported.
-- Parameters: $1 id uuid.
-- Rows: none.
-- Locks: the row.
-- Index: celery_unreported_pkey.
DELETE FROM :"schema".celery_unreported WHERE job_id = $1::uuid
