-- Returns the database's current time.
-- Parameters: none.
-- Rows: one: now timestamptz (the start of the statement, also in a long transaction), unix_s float8 (the wall clock).
-- Locks: none.
-- Index: none.
SELECT statement_timestamp() AS now, date_part('epoch', clock_timestamp()) AS unix_s
