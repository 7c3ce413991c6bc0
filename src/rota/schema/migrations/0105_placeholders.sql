-- Lets a batch wait for the holder of a key, and keeps what other jobs need of a deleted job.

ALTER TABLE :"schema".ended_jobs ADD COLUMN root_cause_id uuid;
ALTER TABLE :"schema".dependencies ADD COLUMN batch_repeats integer;
ALTER TABLE :"schema".batches ADD COLUMN created_by uuid, ADD COLUMN creator_polls boolean;

CREATE TABLE :"schema".key_outcomes (
    job_id       uuid NOT NULL,
    kind         text NOT NULL,
    tenant       text,
    state        text NOT NULL,
    result       jsonb,
    result_notes text,
    CONSTRAINT key_outcomes_pkey PRIMARY KEY (job_id)
);

CREATE TABLE :"schema".deleted_dependents (
    awaited_id uuid NOT NULL,
    job_id     uuid NOT NULL,
    kind       text NOT NULL,
    tenant     text,
    state      text NOT NULL,
    CONSTRAINT deleted_dependents_pkey PRIMARY KEY (awaited_id, job_id)
);
CREATE INDEX deleted_dependents_job ON :"schema".deleted_dependents (job_id);
