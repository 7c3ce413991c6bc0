-- Checks that the role may run holding_pauses.sql. An error would abort an application's transaction.
-- Parameters: none.
-- Rows: one: allowed boolean.
-- Locks: none.
-- Index: none.
SELECT bool_and(has_table_privilege(quote_ident(:'schema') || '.' || needed.name, 'SELECT')) AS allowed
FROM unnest(ARRAY['pauses', 'queue_pauses', 'declared_kinds']) AS needed(name)
