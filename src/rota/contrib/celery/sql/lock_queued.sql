-- Locks queued jobs of Celery's tasks and of plain messages.
-- Parameters: $1 queue text, $2 limit integer.
-- Rows: id, state.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_queue.
SELECT o.id, o.state FROM :"schema".open_jobs AS o
WHERE o.queue = $1::text AND o.state = 'queued' AND :is_kombu_message(o) LIMIT $2 FOR UPDATE SKIP LOCKED
