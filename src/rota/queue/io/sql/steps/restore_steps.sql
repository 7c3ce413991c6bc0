-- Stores steps that have ended again, after a failover has lost their records, fenced by epoch. The row of a step that has
-- ended stays, but it replaces one that still waits, and a signal.
-- Parameters: $1 text: a JSON array of rota.queue.steps.Step, each with its job's id (ascending) and the lease's epoch,
--   $2 holder text (null: any holder).
-- Rows: for each write whose lease is valid, its position (from 1).
-- Locks: the jobs, as in record_steps.sql; the steps.
-- Index: open_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); steps_pkey.
WITH held AS MATERIALIZED (
    SELECT g.*
    FROM ROWS FROM (json_to_recordset($1::text::json) AS (
        id uuid, epoch bigint, name text, number integer, type text, state text, result text, notes text, tries integer,
        error_class text, error text, started_at timestamptz, ended_at timestamptz, due_at timestamptz, turn bigint,
        after_turn bigint)) WITH ORDINALITY AS g
    CROSS JOIN LATERAL (:step_fence($2)) AS locked
), written AS (
    INSERT INTO :"schema".steps AS s
        (job_id, epoch, name, number, type, state, result, result_notes, tries, error_class, error, started_at, ended_at,
         due_at, turn, after_turn)
    SELECT id, epoch, name, number, type, state, result, notes, tries, error_class, error, started_at, ended_at, due_at,
           turn, after_turn
    FROM held
    ON CONFLICT (job_id, name) DO UPDATE
    SET epoch = excluded.epoch, number = excluded.number, type = excluded.type, state = excluded.state,
        result = excluded.result, result_notes = excluded.result_notes, tries = excluded.tries,
        error_class = excluded.error_class, error = excluded.error, started_at = excluded.started_at,
        ended_at = excluded.ended_at, due_at = excluded.due_at, turn = excluded.turn, after_turn = excluded.after_turn
    WHERE s.state = 'waiting' OR s.number IS NULL
)
SELECT held.ordinality AS position FROM held
