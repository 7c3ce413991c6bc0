-- Lets retention find ended jobs by a B-tree.

DROP INDEX :"schema".ended_jobs_finished;

CREATE INDEX IF NOT EXISTS ended_jobs_age ON :"schema".ended_jobs (finished_at);

ALTER TABLE :"schema".ended_jobs
    DROP CONSTRAINT ended_jobs_state,
    ADD CONSTRAINT ended_jobs_state CHECK (state = ANY ('{done,failed,cancelled,expired}')) NOT VALID;
