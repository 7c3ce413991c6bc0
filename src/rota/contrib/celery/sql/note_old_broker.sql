-- Records the broker that a program's settings still name, once a minute, unless the schema is in use with another one.
-- It is for five minutes after the last record, and to a newcomer also for as long as any message is open.
-- Parameters: $1 its description text, $2 all descriptions of the same broker text[].
-- Rows: the description of each such other one.
-- Locks: the rows.
-- Index: none; the table is small. A newcomer may read all open jobs.
WITH others AS MATERIALIZED (
    SELECT b.description FROM :"schema".celery_old_brokers AS b
    WHERE b.description <> ALL ($2::text[])
      AND (b.seen_at > now() - interval '5 minutes'
           OR NOT EXISTS (SELECT FROM :"schema".celery_old_brokers AS own WHERE own.description = ANY ($2))
              AND EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.place = 'worker' AND :is_kombu_message(o)))
), noted AS (
    INSERT INTO :"schema".celery_old_brokers (description, seen_at)
    SELECT $1::text, now()
    WHERE NOT EXISTS (SELECT FROM others)
      AND NOT EXISTS (SELECT FROM :"schema".celery_old_brokers AS b
                      WHERE b.description = $1 AND b.seen_at > now() - interval '1 minute')
    ON CONFLICT (description) DO UPDATE SET seen_at = excluded.seen_at
), forgotten AS (
    DELETE FROM :"schema".celery_old_brokers
    WHERE description <> $1 AND seen_at <= now() - interval '5 minutes' AND NOT EXISTS (SELECT FROM others)
)
SELECT description FROM others ORDER BY description
