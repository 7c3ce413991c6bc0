-- Checks the handler's transactions in which the steps of a job have written, fenced by epoch. A step whose changes
-- were rolled back stays done, with an error. One whose transaction has ended is not checked again. One whose outcome a
-- restored dump does not show counts as rolled back, but keeps its xact_id, by which apply_retries recognises it.
-- Parameters: $1 job id uuid, $2 epoch bigint, $3 holder text (null: any holder), $4 more steps to mark text[],
--   $5 the error to store with them text, $6 its class text, $7 the error for an unknown outcome text.
-- Rows, in the order of the steps: name and status (aborted or in progress). None if the lease was lost.
-- Locks: the job, as in record_steps.sql; the steps.
-- Index: open_jobs_pkey, steps_pkey.
WITH checked AS MATERIALIZED (
    SELECT s.name, s.number,
           CASE WHEN s.name = ANY ($4::text[]) THEN 'aborted' ELSE :step_xact_status(s) END AS status
    FROM (SELECT $1::uuid AS id, $2::bigint AS epoch) AS g CROSS JOIN LATERAL (:step_fence($3)) AS locked
    JOIN :"schema".steps AS s ON s.job_id = $1::uuid
    WHERE s.type = 'step' AND s.state = 'done'
      AND (s.xact_id IS NOT NULL AND s.error_class IS DISTINCT FROM $6::text OR s.name = ANY ($4::text[]))
), confirmed AS (
    UPDATE :"schema".steps AS s SET xact_id = NULL
    WHERE s.job_id = $1::uuid AND s.name = ANY (ARRAY(SELECT c.name FROM checked AS c WHERE c.status = 'committed'))
), marked AS (
    UPDATE :"schema".steps AS s
    SET xact_id = NULL, error_class = $6::text, error = $5::text
    WHERE s.job_id = $1::uuid AND s.name = ANY (ARRAY(SELECT c.name FROM checked AS c WHERE c.status = 'aborted'))
), doubted AS (
    UPDATE :"schema".steps AS s SET error_class = $6::text, error = $7::text
    WHERE s.job_id = $1::uuid AND s.name = ANY (ARRAY(SELECT c.name FROM checked AS c WHERE c.status = 'unknown'))
)
SELECT checked.name, replace(checked.status, 'unknown', 'aborted') AS status
FROM checked WHERE checked.status <> 'committed' ORDER BY checked.number
