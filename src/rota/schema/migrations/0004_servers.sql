-- Stores workers, schedules and pauses.

CREATE UNLOGGED TABLE :"schema".servers (
    holder              text        NOT NULL,
    host                text        NOT NULL,
    pid                 integer     NOT NULL,
    version             text        NOT NULL,
    role                text        NOT NULL,
    settings_digest     text        NOT NULL,
    kinds               jsonb       NOT NULL,
    running             jsonb       NOT NULL,
    passes              jsonb       NOT NULL,
    draining            boolean     NOT NULL,
    started_at          timestamptz NOT NULL,
    seen_at             timestamptz NOT NULL,
    CONSTRAINT servers_pkey PRIMARY KEY (holder)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 200, autovacuum_vacuum_scale_factor = 0);

CREATE TABLE :"schema".passes (
    name                text        NOT NULL,
    schedule            text        NOT NULL,
    priority            integer     NOT NULL,
    due_at              timestamptz NOT NULL,
    created_at          timestamptz NOT NULL,
    missing_since       timestamptz,
    removed_at          timestamptz,
    extra               boolean     NOT NULL,
    CONSTRAINT passes_pkey PRIMARY KEY (name)
);

CREATE TABLE :"schema".pauses (
    scope               text        NOT NULL,
    name                text        NOT NULL,
    note                text,
    paused_by           text        NOT NULL,
    paused_at           timestamptz NOT NULL,
    until               timestamptz,
    CONSTRAINT pauses_pkey PRIMARY KEY (scope, name),
    CONSTRAINT pauses_scope CHECK (scope IN ('kind', 'tenant', 'all') AND (scope = 'all') = (name = ''))
);
