-- Lets a job that can be retried remember a newer version that has been deleted.

ALTER TABLE :"schema".ended_jobs ADD COLUMN deleted_newer_id uuid;
