-- Checks whether this role may read the table of open jobs. It may have a grant only on the view `jobs`.
-- Parameters: none.
-- Rows: one: allowed boolean.
-- Locks: none.
-- Index: none.
SELECT has_table_privilege(':"schema".open_jobs', 'SELECT') AS allowed
