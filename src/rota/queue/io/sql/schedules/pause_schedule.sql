-- Pauses or resumes a schedule. It runs on any driver's connection.
-- Parameters: $1 tenant text (empty: none), $2 name text, $3 paused boolean, $4 now timestamptz or null.
-- Rows: one if it exists: schedule text.
-- Locks: the schedule, then its queued run.
-- Index: schedules_pkey.
UPDATE :"schema".schedules AS s
SET paused = CAST($3 AS boolean),
    timing_set_at = coalesce(CASE WHEN s.paused THEN CAST($4 AS timestamptz) END, s.timing_set_at)
WHERE s.tenant = CAST($1 AS text) AND s.name = CAST($2 AS text)
RETURNING :schedule_row
