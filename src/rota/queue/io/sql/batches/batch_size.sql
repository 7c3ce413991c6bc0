-- Counts the jobs that a batch should have, and those that exist.
-- Parameters: $1 id uuid.
-- Rows: one if the batch exists: jobs integer, stored bigint.
-- Locks: none.
-- Index: batches_pkey, open_jobs_batch, ended_jobs_batch.
SELECT greatest(b.jobs, b.done + b.failed + b.cancelled + b.expired) AS jobs,
       (SELECT count(*) FROM :"schema".jobs AS j WHERE j.batch_id = b.id) AS stored
FROM :"schema".batches AS b WHERE b.id = $1::uuid
