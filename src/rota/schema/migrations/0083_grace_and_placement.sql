-- Stores the grace period of an expired lease, and that a delayed Celery task has its place in the queue.

ALTER TABLE :"schema".open_jobs ADD COLUMN grace_until timestamptz, ADD COLUMN placed_epoch bigint;
ALTER TABLE :"schema".open_jobs ADD COLUMN interrupted_epoch bigint;
