-- Stores open and ended jobs, forever keys, and the workers that wait for jobs.

CREATE TABLE :"schema".open_jobs (
    id                  uuid        NOT NULL,
    run_after           timestamptz NOT NULL DEFAULT now(),
    created_at          timestamptz NOT NULL DEFAULT now(),
    started_at          timestamptz,
    heartbeat_at        timestamptz,
    lease_until         timestamptz,
    cancel_asked_at     timestamptz,
    lease_epoch         bigint      NOT NULL DEFAULT 0,
    priority            integer     NOT NULL DEFAULT 0,
    tries               integer     NOT NULL DEFAULT 0,
    max_tries           integer,
    kind                text        NOT NULL,
    state               text        NOT NULL DEFAULT 'queued',
    place               text        NOT NULL DEFAULT 'worker',
    tenant              text,
    dedupe_key          text,
    dedupe_scope        text,
    leased_by           text,
    last_error          text,
    execution_id        text,
    trace               text,
    payload             jsonb       NOT NULL,
    progress            jsonb,
    CONSTRAINT open_jobs_pkey PRIMARY KEY (id),
    CONSTRAINT open_jobs_state CHECK (state IN ('queued', 'leased'))
) WITH (
    fillfactor = 80,
    autovacuum_vacuum_scale_factor = 0.02,
    autovacuum_vacuum_threshold = 2000,
    autovacuum_analyze_scale_factor = 0.05,
    autovacuum_analyze_threshold = 2000,
    autovacuum_vacuum_cost_delay = 0
);

CREATE INDEX open_jobs_next ON :"schema".open_jobs (kind, priority DESC, run_after, id)
    WHERE state = 'queued' AND place = 'worker';
CREATE INDEX open_jobs_lease ON :"schema".open_jobs (lease_until) WHERE state = 'leased';
CREATE INDEX open_jobs_cancel ON :"schema".open_jobs (leased_by) WHERE cancel_asked_at IS NOT NULL;
CREATE UNIQUE INDEX open_jobs_open_key ON :"schema".open_jobs (dedupe_key) WHERE dedupe_scope = 'open';
CREATE UNIQUE INDEX open_jobs_queued_key ON :"schema".open_jobs (dedupe_key)
    WHERE dedupe_scope = 'queued' AND state = 'queued';

CREATE TABLE :"schema".ended_jobs (
    id                  uuid        NOT NULL,
    run_after           timestamptz NOT NULL,
    created_at          timestamptz NOT NULL,
    started_at          timestamptz,
    heartbeat_at        timestamptz,
    finished_at         timestamptz NOT NULL,
    lease_epoch         bigint      NOT NULL,
    priority            integer     NOT NULL,
    tries               integer     NOT NULL,
    max_tries           integer,
    kind                text        NOT NULL,
    state               text        NOT NULL,
    place               text        NOT NULL,
    tenant              text,
    dedupe_key          text,
    dedupe_scope        text,
    leased_by           text,
    last_error          text,
    execution_id        text,
    trace               text,
    payload             jsonb       NOT NULL,
    progress            jsonb,
    result              jsonb,
    CONSTRAINT ended_jobs_pkey PRIMARY KEY (id),
    CONSTRAINT ended_jobs_state CHECK (state IN ('done', 'failed', 'cancelled', 'expired'))
) WITH (
    fillfactor = 100,
    autovacuum_vacuum_scale_factor = 0,
    autovacuum_vacuum_threshold = 50000,
    autovacuum_vacuum_insert_scale_factor = 0,
    autovacuum_vacuum_insert_threshold = 500000
);

CREATE INDEX ended_jobs_finished ON :"schema".ended_jobs USING brin (finished_at) WITH (pages_per_range = 32);
CREATE INDEX ended_jobs_not_done ON :"schema".ended_jobs (state, id) WHERE state <> 'done';

CREATE TABLE :"schema".forever_keys (
    dedupe_key          text        NOT NULL,
    job_id              uuid        NOT NULL,
    created_at          timestamptz NOT NULL,
    CONSTRAINT forever_keys_pkey PRIMARY KEY (dedupe_key)
);

CREATE UNLOGGED TABLE :"schema".waiting (
    holder              text        NOT NULL,
    kinds               text[]      NOT NULL,
    until               timestamptz NOT NULL,
    CONSTRAINT waiting_pkey PRIMARY KEY (holder)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 200, autovacuum_vacuum_scale_factor = 0);
