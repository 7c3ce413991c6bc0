-- Stores what was sent with a duplicate enqueue.

ALTER TABLE :"schema".pending_messages
    ADD COLUMN previous tid;
ALTER TABLE :"schema".dependency_changes
    ADD COLUMN suspended_epoch bigint;

CREATE TABLE :"schema".standby_enqueues (
    job_id uuid NOT NULL,
    id uuid NOT NULL,
    sent_at timestamptz NOT NULL,
    last_number bigint NOT NULL,
    gone bigint,
    after_cancel boolean NOT NULL,
    dedupe_key text NOT NULL,
    numbers bigint[] NOT NULL,
    signals text[] NOT NULL,
    options jsonb NOT NULL,
    payload jsonb NOT NULL,
    PRIMARY KEY (job_id, id)
);
CREATE INDEX standby_enqueues_key ON :"schema".standby_enqueues (dedupe_key, job_id);

CREATE TABLE :"schema".crowded_jobs (
    job_id uuid NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (job_id, id)
);
