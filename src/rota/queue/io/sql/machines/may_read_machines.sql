-- Checks whether this role may read the health of machines.
-- Parameters: none.
-- Rows: one: allowed boolean.
-- Locks: none.
-- Index: none.
SELECT has_table_privilege(':"schema".failing_machines', 'SELECT') AS allowed
