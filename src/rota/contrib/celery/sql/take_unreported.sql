-- Takes one job that ended outside Celery's code, and keeps other workers from it for a time.
-- Parameters: $1 kinds text[], $2 seconds float8.
-- Rows: one or none: id, kind, execution_id, state, payload, last_error, and ended and error_class of its last run.
-- Locks: the row, FOR UPDATE SKIP LOCKED.
-- Index: celery_unreported_due, the primary keys.
WITH taken AS MATERIALIZED (
    SELECT u.job_id FROM :"schema".celery_unreported AS u
    WHERE u.held_until <= now()
      AND (SELECT e.kind = ANY ($1::text[]) AND e.state <> 'done' AND e.result IS NULL
           FROM :"schema".ended_jobs AS e WHERE e.id = u.job_id)
    ORDER BY u.held_until LIMIT 1 FOR UPDATE SKIP LOCKED
)
UPDATE :"schema".celery_unreported AS u SET held_until = now() + make_interval(secs => $2::float8)
FROM taken JOIN :"schema".ended_jobs AS e ON e.id = taken.job_id
LEFT JOIN :"schema".tries AS t ON t.job_id = e.id AND t.epoch = e.lease_epoch
WHERE u.job_id = taken.job_id
RETURNING e.id, e.kind, e.execution_id, e.state, e.payload, e.last_error, t.ended, t.error_class
