-- Stores the parents of jobs, batches and throttle keys.

ALTER TABLE :"schema".open_jobs ADD COLUMN parent_id uuid, ADD COLUMN batch_id uuid;
ALTER TABLE :"schema".ended_jobs ADD COLUMN parent_id uuid, ADD COLUMN batch_id uuid;

CREATE TABLE :"schema".batches (
    id                  uuid        NOT NULL,
    created_at          timestamptz NOT NULL DEFAULT now(),
    ended_at            timestamptz,
    jobs                integer     NOT NULL,
    done                integer,
    failed              integer,
    cancelled           integer,
    expired             integer,
    then_kind           text,
    then_payload        jsonb,
    then_priority       integer,
    then_tenant         text,
    then_max_tries      integer,
    then_trace          text,
    then_id             uuid,
    CONSTRAINT batches_pkey PRIMARY KEY (id)
);
CREATE INDEX batches_open ON :"schema".batches (id) WHERE ended_at IS NULL;
CREATE INDEX batches_ended ON :"schema".batches (ended_at) WHERE ended_at IS NOT NULL;

CREATE TABLE :"schema".throttle_keys (
    dedupe_key          text        NOT NULL,
    job_id              uuid        NOT NULL,
    until               timestamptz NOT NULL,
    CONSTRAINT throttle_keys_pkey PRIMARY KEY (dedupe_key)
);
CREATE INDEX throttle_keys_until ON :"schema".throttle_keys (until);

ALTER TABLE :"schema".ended_jobs ADD COLUMN runs_until timestamptz;
