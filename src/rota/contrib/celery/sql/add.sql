-- Stores a value, unless the key has a row.
-- Parameters: $1 key text, $2 value bytea, $3 seconds until it expires float8 (null: never).
-- Rows: one if it was stored: key.
-- Locks: the new row.
-- Index: celery_values_pkey.
INSERT INTO :"schema".celery_values (key, value, expires_at)
VALUES ($1::text, $2::bytea, now() + make_interval(secs => $3::float8))
ON CONFLICT DO NOTHING RETURNING key
