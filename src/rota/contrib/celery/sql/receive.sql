-- Takes the first messages of an address that have not expired.
-- Parameters: $1 address text, $2 limit integer.
-- Rows, oldest first: envelope, id, expires_s.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: celery_messages_pkey.
WITH taken AS (
    DELETE FROM :"schema".celery_messages WHERE address = $1::text AND id = ANY (ARRAY(
        SELECT m.id FROM :"schema".celery_messages AS m WHERE m.address = $1 AND m.expires_at > now()
        ORDER BY m.id LIMIT $2::integer FOR UPDATE SKIP LOCKED))
    RETURNING id, envelope, expires_at
)
SELECT envelope, id, date_part('epoch', expires_at - now()) AS expires_s FROM taken ORDER BY id
