-- Replaces the index that finds the dependents of a job.

CREATE INDEX dependencies_dependents ON :"schema".dependencies (awaited_id, uuid_send(job_id));
DROP INDEX :"schema".dependencies_awaited;
