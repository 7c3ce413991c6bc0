-- Tells whether this transaction's set_schedule.sql has replaced a schedule, rather than created it. The row lock of
-- ON CONFLICT DO UPDATE stays in the new row's xmax.
-- Parameters: $1 tenant text (empty: none), $2 name text.
-- Rows: one if it has.
-- Locks: none.
-- Index: schedules_pkey.
SELECT true AS replaced FROM :"schema".schedules AS s WHERE s.tenant = $1 AND s.name = $2 AND s.xmax::text <> '0'
