-- Returns the names of the steps of a job that have ended, so that its run can notice lost records.
-- Parameters: $1 job id uuid.
-- Rows: one, with the names text[].
-- Locks: none.
-- Index: steps_pkey.
SELECT ARRAY(SELECT s.name FROM :"schema".steps AS s WHERE s.job_id = $1::uuid AND s.state <> 'waiting') AS names
