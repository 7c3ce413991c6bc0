-- Reads one schedule, and keeps it from changing until the transaction ends.
-- Parameters: $1 tenant text (empty: none), $2 name text.
-- Rows: one if it exists: schedule text.
-- Locks: the schedule.
-- Index: schedules_pkey.
SELECT :schedule_row FROM :"schema".schedules AS s WHERE s.tenant = $1 AND s.name = $2 FOR NO KEY UPDATE
