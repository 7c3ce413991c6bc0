-- Stores durable steps and signals.

CREATE TABLE :"schema".steps (
    job_id              uuid        NOT NULL,
    epoch               bigint,
    suspended_epoch     bigint,
    started_at          timestamptz,
    ended_at            timestamptz,
    due_at              timestamptz,
    number              integer,
    tries               integer     NOT NULL DEFAULT 0,
    child_id            uuid,
    name                text        COLLATE "C" NOT NULL,
    type                text        NOT NULL,
    state               text        NOT NULL,
    error_class         text,
    error               text,
    result              text,
    CONSTRAINT steps_pkey PRIMARY KEY (job_id, name)
) WITH (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 20000);

CREATE TABLE :"schema".step_generations (
    job_id              uuid        NOT NULL,
    generation          integer     NOT NULL,
    CONSTRAINT step_generations_pkey PRIMARY KEY (job_id)
);

CREATE UNLOGGED TABLE :"schema".pending_signals (
    job_id              uuid        NOT NULL,
    name                text        COLLATE "C" NOT NULL,
    value               text,
    at                  timestamptz,
    CONSTRAINT pending_signals_pkey PRIMARY KEY (job_id, name)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);

ALTER TABLE :"schema".tries
    DROP CONSTRAINT tries_ended,
    ADD CONSTRAINT tries_ended CHECK (ended IN ('done', 'failed', 'cancelled', 'retry', 'stopped', 'killed', 'fenced',
                                                'lost', 'given_back', 'snoozed', 'yielded', 'suspended')) NOT VALID;
