-- Locks the open jobs of Celery's tasks.
-- Parameters: $1 Celery IDs text[].
-- Rows: id, state, execution_id, trace, gets_commands (a celery worker with remote control holds it).
-- Locks: the rows, in id order.
-- Index: open_jobs_execution.
SELECT o.id, o.state, o.execution_id, o.trace,
       EXISTS (SELECT FROM :"schema".celery_subscriptions AS c
               WHERE o.leased_by = ANY (c.holders) AND c.exchange IS NOT NULL) AS gets_commands
FROM :"schema".open_jobs AS o
WHERE o.execution_id = ANY ($1::text[]) AND o.place = 'worker' ORDER BY o.id FOR UPDATE
