-- Applies the plans of manual retries. It also runs on an application's connection, with any driver.
-- Parameters: $1 text: a JSON array of rota.queue.history.retry_plan.RetryChanges, $2 now timestamptz or null.
-- Rows: id of each job that was requeued or made due.
-- Locks: the ended jobs in id order, their keys in key order, the queued jobs in id order, and the steps that change.
--   It waits for an uncommitted job with the same key.
-- Index: the primary keys and the unique keys.
SELECT id FROM :"schema".apply_retries(CAST(CAST($1 AS text) AS jsonb), CAST($2 AS timestamptz)) AS retried(id)
