-- Takes the first thousand messages of an address.
-- Parameters: $1 address text.
-- Rows: the envelope of each that has not expired, oldest first.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: celery_messages_pkey.
WITH taken AS (
    DELETE FROM :"schema".celery_messages WHERE address = $1::text AND id = ANY (ARRAY(
        SELECT m.id FROM :"schema".celery_messages AS m WHERE m.address = $1 ORDER BY m.id LIMIT 1000 FOR UPDATE SKIP LOCKED))
    RETURNING id, envelope, expires_at
)
SELECT envelope FROM taken WHERE expires_at > now() ORDER BY id
