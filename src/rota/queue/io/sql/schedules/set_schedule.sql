-- Creates or replaces a schedule. It runs on any driver's connection.
-- Parameters: $1 the columns jsonb, $2 payload jsonb, $3 now timestamptz or null.
-- Rows: one: schedule text.
-- Locks: the schedule, then its queued run if the schedule changes.
-- Index: schedules_pkey.
SELECT :schedule_row
FROM :"schema".put_schedule(
    jsonb_populate_record(CAST(NULL AS :"schema".schedules), CAST(CAST($1 AS text) AS jsonb)),
    CAST(CAST($2 AS text) AS jsonb), coalesce(CAST($3 AS timestamptz), statement_timestamp()), true) AS s
