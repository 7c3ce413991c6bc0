-- What the adapter of another task framework needs from the job tables.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN redeliveries integer;  -- the retries that an adapter has added: see worker/reported.py; null: none

-- Finds a worker's job by the ID that another framework has given it.
CREATE INDEX open_jobs_execution ON :"schema".open_jobs (execution_id)
    WHERE execution_id IS NOT NULL AND place = 'worker';
CREATE INDEX ended_jobs_execution ON :"schema".ended_jobs (execution_id)
    WHERE execution_id IS NOT NULL AND place = 'worker';
