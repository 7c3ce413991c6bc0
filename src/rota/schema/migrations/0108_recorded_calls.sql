-- Records the enqueues and messages of a task between its steps, so that a replay does not repeat them.

CREATE TABLE :"schema".recorded_calls (
    job_id     uuid    NOT NULL,
    epoch      bigint  NOT NULL,  -- the last run that has made the call
    position   integer NOT NULL,  -- among that run's calls after the step, from 0
    after_step text COLLATE "C" NOT NULL,  -- empty before the first step
    digest     text COLLATE "C" NOT NULL,  -- of the arguments
    keys       text COLLATE "C",  -- a digest of the call's keys, if they decide what it repeats
    reply      text,  -- JSON. Null if the call has failed.
    proof      uuid,  -- the call counts only if this job or event exists, because it may have been rolled back
    CONSTRAINT recorded_calls_pkey PRIMARY KEY (job_id, after_step, position, digest)
);
CREATE INDEX recorded_calls_digest ON :"schema".recorded_calls (job_id, after_step, digest, epoch);

-- Tells the children of a compensation from those of a job's ordinary work.
ALTER TABLE :"schema".open_jobs ADD COLUMN handles_error boolean;
