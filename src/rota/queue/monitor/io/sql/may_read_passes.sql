-- Returns whether this role may read the schedules in the code, with their runs and their workers.
-- Parameters: none.
-- Rows: one: allowed boolean.
-- Locks: none.
-- Index: none.
SELECT bool_and(has_table_privilege(quote_ident(:'schema') || '.' || name, 'SELECT')) AS allowed
FROM unnest(ARRAY['passes', 'open_jobs', 'servers']) AS name
