-- Checks which sources of a mask this role may read, besides the view jobs.
-- Parameters: none.
-- Rows: one: signatures boolean, steps boolean (with the other tables of masked_steps.sql and masked_sources.sql).
-- Locks: none.
-- Index: none; it reads the catalog.
SELECT has_table_privilege(':"schema".declared_kinds', 'SELECT') AS signatures,
       has_table_privilege(':"schema".steps', 'SELECT') AND has_table_privilege(':"schema".messages', 'SELECT')
       AND has_table_privilege(':"schema".rejected_values', 'SELECT')
       AND has_table_privilege(':"schema".removed_fields', 'SELECT')
       AND has_table_privilege(':"schema".dependencies', 'SELECT') AS steps
