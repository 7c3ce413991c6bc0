-- Indexes and summaries, so that operators' queries do not read the whole history.

CREATE INDEX IF NOT EXISTS ended_jobs_kind
    ON :"schema".ended_jobs (kind COLLATE "C", state COLLATE "C", (tenant IS NULL), id);
CREATE INDEX IF NOT EXISTS ended_jobs_tenant
    ON :"schema".ended_jobs (tenant COLLATE "C", kind COLLATE "C", state COLLATE "C", id) WHERE tenant IS NOT NULL;
CREATE INDEX IF NOT EXISTS ended_jobs_failed ON :"schema".ended_jobs (finished_at, id) WHERE state = 'failed';

CREATE TABLE :"schema".rollup (
    only_row            boolean     NOT NULL DEFAULT true CHECK (only_row),
    counted_before      timestamptz NOT NULL DEFAULT '-infinity',
    goal                timestamptz NOT NULL DEFAULT '-infinity',
    writers             text[]      NOT NULL DEFAULT '{}',
    rolled_at           timestamptz NOT NULL DEFAULT '-infinity',
    CONSTRAINT rollup_pkey PRIMARY KEY (only_row)
);

CREATE SEQUENCE :"schema".rollup_watermark;
GRANT SELECT ON SEQUENCE :"schema".rollup_watermark TO PUBLIC;

CREATE TABLE :"schema".ended_counts (
    scope               text        COLLATE "C" NOT NULL,
    kind                text        NOT NULL,
    state               text        NOT NULL,
    jobs                bigint      NOT NULL,
    CONSTRAINT ended_counts_pkey PRIMARY KEY (scope, kind, state)
) WITH (fillfactor = 70);

CREATE TABLE :"schema".ended_series (
    step_s              integer     NOT NULL,
    at                  timestamptz NOT NULL,
    scope               text        COLLATE "C" NOT NULL,
    kind                text        COLLATE "C" NOT NULL,
    done                bigint      NOT NULL,
    failed              bigint      NOT NULL,
    started             bigint      NOT NULL,
    wait_s              double precision NOT NULL,
    CONSTRAINT ended_series_pkey PRIMARY KEY (step_s, at, scope, kind)
) WITH (fillfactor = 80);

CREATE TABLE :"schema".ended_changes (
    finished_at         timestamptz NOT NULL,
    jobs                integer     NOT NULL,
    charted             boolean     NOT NULL,
    wait_s              double precision,
    kind                text        NOT NULL,
    state               text        NOT NULL,
    tenant              text
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);

CREATE TABLE :"schema".queued_counts (
    scope               text        COLLATE "C" NOT NULL,
    kind                text        NOT NULL,
    jobs                bigint      NOT NULL,
    due                 bigint      NOT NULL,
    oldest_due_at       timestamptz,
    counted_at          timestamptz NOT NULL,
    recount_at          timestamptz NOT NULL
);
CREATE INDEX queued_counts_scope ON :"schema".queued_counts (scope);
