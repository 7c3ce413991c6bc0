-- Like get.sql, for one key. It needs no bitmap scan, and so takes two thirds of the time.
-- Parameters: $1 key text.
-- Rows: key, value.
-- Locks: none.
-- Index: celery_values_pkey.
SELECT v.key, v.value FROM :"schema".celery_values AS v
WHERE v.key = $1::text AND coalesce(v.expires_at > now(), true)
