-- Records the broker that a worker's settings still name, once a minute, and forgets those of stopped workers.
-- Parameters: $1 its description text.
-- Rows: the description of each other one.
-- Locks: the rows.
-- Index: none; the table is small.
WITH noted AS (
    INSERT INTO :"schema".celery_old_brokers (description, seen_at)
    SELECT $1::text, now()
    WHERE NOT EXISTS (SELECT FROM :"schema".celery_old_brokers AS b
                      WHERE b.description = $1 AND b.seen_at > now() - interval '1 minute')
    ON CONFLICT (description) DO UPDATE SET seen_at = excluded.seen_at
), forgotten AS (
    DELETE FROM :"schema".celery_old_brokers WHERE description <> $1 AND seen_at <= now() - interval '5 minutes'
)
SELECT b.description FROM :"schema".celery_old_brokers AS b
WHERE b.description <> $1 AND b.seen_at > now() - interval '5 minutes'
