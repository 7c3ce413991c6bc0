-- Stores one value under several keys.
-- Parameters: $1 keys text[] (ascending), $2 value bytea, $3 seconds until it expires float8 (null: never).
-- Rows: none.
-- Locks: the rows, in key order.
-- Index: celery_values_pkey.
INSERT INTO :"schema".celery_values (key, value, expires_at)
SELECT unnest($1::text[]), $2::bytea, now() + make_interval(secs => $3::float8)
ON CONFLICT (key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at
