-- Stores the notes with the snapshot of a value that a running job has received, fenced by epoch.
-- Parameters: $1 job id uuid, $2 epoch bigint, $3 holder text (null: any holder), $4 name of the step text (null: the
--   payload), $5 notes text.
-- Rows: none.
-- Locks: the job, and the step.
-- Index: open_jobs_pkey, steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.id FROM (SELECT $1::uuid, $2::bigint) AS g(id, epoch) CROSS JOIN LATERAL (:step_fence($3)) AS locked
), of_payload AS (
    UPDATE :"schema".open_jobs AS j SET received_notes = $5::text FROM held WHERE j.id = $1 AND $4::text IS NULL
)
UPDATE :"schema".steps AS s SET result_notes = $5 FROM held WHERE s.job_id = $1 AND s.name = $4 AND s.state = 'done'
