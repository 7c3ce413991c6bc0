-- Stores what the adapter of another task framework needs.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN redeliveries integer;

CREATE INDEX open_jobs_execution ON :"schema".open_jobs (execution_id)
    WHERE execution_id IS NOT NULL AND place = 'worker';
CREATE INDEX ended_jobs_execution ON :"schema".ended_jobs (execution_id)
    WHERE execution_id IS NOT NULL AND place = 'worker';
