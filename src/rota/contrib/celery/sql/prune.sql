-- Deletes what has expired or was abandoned. docs/operations/retention.md lists the times.
-- Parameters: $1 the most values integer.
-- Rows: one: more boolean.
-- Locks: the rows; values FOR UPDATE SKIP LOCKED.
-- Index: celery_values_expiry; the other tables are small.
WITH chords AS (
    DELETE FROM :"schema".celery_chords WHERE changed_at < now() - interval '30 days'
), schedules AS (
    DELETE FROM :"schema".celery_schedules WHERE held_until < now() - interval '1 hour'
), reports AS (
    DELETE FROM :"schema".celery_unreported AS u WHERE NOT EXISTS (SELECT FROM :"schema".jobs AS j WHERE j.id = u.job_id)
), subscriptions AS (
    DELETE FROM :"schema".celery_subscriptions WHERE expires_at < now()
), messages AS (
    DELETE FROM :"schema".celery_messages WHERE expires_at < now()
), expired AS (
    DELETE FROM :"schema".celery_values WHERE key = ANY (ARRAY(
        SELECT v.key FROM :"schema".celery_values AS v WHERE v.expires_at < now() LIMIT $1 FOR UPDATE SKIP LOCKED))
    RETURNING key
)
SELECT count(*) = $1 AS more FROM expired
