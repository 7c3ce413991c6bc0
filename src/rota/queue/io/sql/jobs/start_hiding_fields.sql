-- Turns on the triggers of schema/removed_fields.sql.
-- Parameters: none.
-- Rows: none.
-- Locks: the new row.
-- Index: hiding_fields_pkey.
INSERT INTO :"schema".hiding_fields DEFAULT VALUES ON CONFLICT DO NOTHING
