-- Lets a batch wait for the holder of a key, and keeps what other jobs need of a deleted job.

ALTER TABLE :"schema".ended_jobs ADD COLUMN root_cause_id uuid;
ALTER TABLE :"schema".dependencies
    ADD COLUMN is_placeholder boolean NOT NULL DEFAULT false,
    ADD COLUMN repeats_since timestamptz,
    ADD COLUMN has_timeout boolean NOT NULL DEFAULT false;
ALTER TABLE :"schema".batches
    ADD COLUMN created_by uuid,
    ADD COLUMN first_polled_at timestamptz,
    ADD COLUMN last_polled_at timestamptz;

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
