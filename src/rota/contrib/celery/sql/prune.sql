-- Deletes what has expired or was abandoned. docs/reference/database.md lists the times.
-- Parameters: $1 the most chords, messages and values, of each integer.
-- Rows: one: removed bigint (the largest of those three numbers).
-- Locks: the rows; those three FOR UPDATE SKIP LOCKED.
-- Index: celery_values_expiry, celery_messages_expiry; the other tables are small.
WITH chords AS (
    DELETE FROM :"schema".celery_chords WHERE id = ANY (ARRAY(
        SELECT c.id FROM :"schema".celery_chords AS c WHERE c.changed_at < now() - interval '30 days'
        LIMIT $1 FOR UPDATE SKIP LOCKED))
    RETURNING id
), schedules AS (
    DELETE FROM :"schema".celery_schedules WHERE held_until < now() - interval '1 hour'
), reports AS (
    DELETE FROM :"schema".celery_unreported AS u WHERE NOT EXISTS (SELECT FROM :"schema".jobs AS j WHERE j.id = u.job_id)
), subscriptions AS (
    DELETE FROM :"schema".celery_subscriptions WHERE expires_at < now()
), messages AS (
    DELETE FROM :"schema".celery_messages WHERE ctid = ANY (ARRAY(
        SELECT m.ctid FROM :"schema".celery_messages AS m WHERE m.expires_at < now() LIMIT $1 FOR UPDATE SKIP LOCKED))
    RETURNING id
), expired AS (
    DELETE FROM :"schema".celery_values WHERE key = ANY (ARRAY(
        SELECT v.key FROM :"schema".celery_values AS v WHERE v.expires_at < now() LIMIT $1 FOR UPDATE SKIP LOCKED))
    RETURNING key
)
SELECT greatest((SELECT count(*) FROM chords), (SELECT count(*) FROM messages), (SELECT count(*) FROM expired)) AS removed
