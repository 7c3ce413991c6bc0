-- Returns the finished steps of a job that manual retries have cleared.
-- Parameters: $1 job ids uuid[].
-- Rows: step text (its epoch, a colon and its name).
-- Locks: none.
-- Index: step_generations_pkey.
SELECT unnest(g.repeated) AS step FROM :"schema".step_generations AS g WHERE g.job_id = ANY($1::uuid[])
