-- Enqueues an extra run of a schedule, unless it has an open one. It runs on any driver's connection.
-- Parameters: $1 tenant text (empty: none), $2 name text, $3 now timestamptz or null.
-- Rows: one if it exists: schedule text, as it was before, with the field run.
-- Locks: the schedule, then the key of its runs.
-- Index: schedules_pkey.
WITH held AS MATERIALIZED (
    SELECT * FROM :"schema".schedules WHERE tenant = CAST($1 AS text) AND name = CAST($2 AS text) FOR UPDATE
), run AS MATERIALIZED (
    SELECT added.* FROM held CROSS JOIN :"schema".add_manual_run(held, CAST($3 AS timestamptz)) AS added
), recorded AS (
    UPDATE :"schema".schedules SET last_job_id = run.id, manual_run_at = coalesce(CAST($3 AS timestamptz), now())
    FROM run WHERE tenant = CAST($1 AS text) AND name = CAST($2 AS text) AND run.created
)
SELECT :schedule_row FROM (SELECT held.*, to_jsonb(run) AS run FROM held, run) AS s
