-- Checks whether this role may read steps and dependencies. One that may read only the view jobs sees no waits.
-- Parameters: none.
-- Rows: one: allowed boolean, messages boolean (it may also read messages), open_jobs boolean and
--   rejected_values boolean (and those tables).
-- Locks: none.
-- Index: none; it reads the catalog.
SELECT has_table_privilege(':"schema".steps', 'SELECT') AND has_table_privilege(':"schema".dependencies', 'SELECT')
       AS allowed, has_table_privilege(':"schema".messages', 'SELECT') AS messages,
       has_table_privilege(':"schema".open_jobs', 'SELECT') AS open_jobs,
       has_table_privilege(':"schema".rejected_values', 'SELECT') AS rejected_values
