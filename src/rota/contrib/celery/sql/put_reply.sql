-- Stores a result of rpc://, or puts one back in its place. A caller takes the last state of a task for the current one.
-- Parameters: $1 address text, $2 envelope text, $3 seconds until it expires float8 (null: never), $4 its former id bigint
--   (null: it is new).
-- Rows: none.
-- Locks: the new row.
-- Index: celery_messages_pkey.
WITH reply AS (
    SELECT $1::text AS address, $2::text AS envelope,
           coalesce(now() + make_interval(secs => $3::float8), :never) AS expires_at
), returned AS (
    INSERT INTO :"schema".celery_messages (address, envelope, expires_at, id) OVERRIDING SYSTEM VALUE
    SELECT *, $4::bigint FROM reply WHERE $4 IS NOT NULL ON CONFLICT DO NOTHING
)
INSERT INTO :"schema".celery_messages (address, envelope, expires_at) SELECT * FROM reply WHERE $4 IS NULL
