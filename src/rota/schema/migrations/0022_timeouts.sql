-- Stores the timeout of a job.

ALTER TABLE :"schema".open_jobs ADD COLUMN timeout_s double precision;
ALTER TABLE :"schema".ended_jobs ADD COLUMN timeout_s double precision;
ALTER TABLE :"schema".batches ADD COLUMN then_timeout_s double precision;
