-- Finds the job of a message whose enqueue may have committed before its connection broke.
-- Parameters: $1 Celery ID text, $2 queue text, $3 payload jsonb.
-- Rows: one or none: id.
-- Locks: none.
-- Index: open_jobs_execution, ended_jobs_execution.
SELECT j.id FROM :"schema".jobs AS j
WHERE j.execution_id = $1::text AND j.place = 'worker' AND j.queue = $2::text AND j.payload = $3::jsonb
