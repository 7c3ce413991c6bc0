-- Stores tries, log lines and the retention of each task, and finds the jobs of a parent or a batch.

CREATE TABLE :"schema".tries (
    job_id              uuid        NOT NULL,
    epoch               bigint      NOT NULL,
    started_at          timestamptz NOT NULL,
    progress_at         timestamptz,
    ended_at            timestamptz NOT NULL,
    stopped_at          timestamptz,
    holder              text        NOT NULL,
    ended               text        NOT NULL,
    error               text,
    CONSTRAINT tries_pkey PRIMARY KEY (job_id, epoch),
    CONSTRAINT tries_ended CHECK (ended IN ('done', 'failed', 'cancelled', 'retry', 'stopped', 'killed', 'fenced',
                                            'lost', 'given_back', 'snoozed', 'yielded'))
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);

CREATE INDEX tries_stopped ON :"schema".tries (job_id) WHERE stopped_at IS NOT NULL;

CREATE TABLE :"schema".job_logs (
    job_id              uuid        NOT NULL,
    epoch               bigint      NOT NULL,
    number              integer     NOT NULL,
    logged_at           timestamptz NOT NULL,
    level               text        NOT NULL,
    event               text        NOT NULL,
    fields              jsonb,
    CONSTRAINT job_logs_pkey PRIMARY KEY (job_id, epoch, number)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);

CREATE TABLE :"schema".retention (
    kind                text             NOT NULL,
    keep_s              double precision,
    keep_failed_s       double precision,
    CONSTRAINT retention_pkey PRIMARY KEY (kind)
);

CREATE INDEX IF NOT EXISTS open_jobs_parent ON :"schema".open_jobs (parent_id) WHERE parent_id IS NOT NULL;
CREATE INDEX IF NOT EXISTS ended_jobs_parent ON :"schema".ended_jobs (parent_id) WHERE parent_id IS NOT NULL;
CREATE INDEX IF NOT EXISTS open_jobs_batch ON :"schema".open_jobs (batch_id) WHERE batch_id IS NOT NULL;
CREATE INDEX IF NOT EXISTS ended_jobs_batch ON :"schema".ended_jobs (batch_id) WHERE batch_id IS NOT NULL;
