-- Reads the values that have not expired.
-- Parameters: $1 keys text[].
-- Rows: key, value.
-- Locks: none.
-- Index: celery_values_pkey.
SELECT v.key, v.value FROM :"schema".celery_values AS v
WHERE v.key = ANY ($1::text[]) AND coalesce(v.expires_at > now(), true)
