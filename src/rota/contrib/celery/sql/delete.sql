-- Deletes a value.
-- Parameters: $1 key text.
-- Rows: none.
-- Locks: the row.
-- Index: celery_values_pkey.
DELETE FROM :"schema".celery_values WHERE key = $1::text
