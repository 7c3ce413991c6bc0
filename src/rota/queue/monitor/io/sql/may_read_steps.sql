-- Checks whether this role may read steps and dependencies. One that may read only the view jobs sees no waits.
-- Parameters: none.
-- Rows: one: allowed boolean.
-- Locks: none.
-- Index: none; it reads the catalog.
SELECT has_table_privilege(':"schema".steps', 'SELECT') AND has_table_privilege(':"schema".dependencies', 'SELECT')
       AS allowed
