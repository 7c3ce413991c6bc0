-- Webhook targets, their deliveries and the log of each try.

CREATE TABLE :"schema".webhook_targets (
    id                  uuid        NOT NULL,
    created_at          timestamptz NOT NULL DEFAULT now(),
    disabled_at         timestamptz,
    failing_since       timestamptz,
    failures            integer     NOT NULL DEFAULT 0,
    url                 text        NOT NULL,
    tenant              text,
    event_types         text[]      NOT NULL,
    description         text        NOT NULL,
    owners              text[]      NOT NULL,
    disabled_reason     text,
    CONSTRAINT webhook_targets_pkey PRIMARY KEY (id)
);
CREATE INDEX webhook_targets_tenant ON :"schema".webhook_targets (tenant, id);

CREATE TABLE :"schema".webhook_secrets (
    target_id           uuid        NOT NULL REFERENCES :"schema".webhook_targets ON DELETE CASCADE,
    expires_at          timestamptz NOT NULL DEFAULT 'infinity',
    key                 bytea       NOT NULL
);
CREATE INDEX webhook_secrets_target ON :"schema".webhook_secrets (target_id);

CREATE TABLE :"schema".webhook_emitted_events (
    id                  uuid        NOT NULL,
    created_at          timestamptz NOT NULL,
    type                text        NOT NULL,
    tenant              text,
    alert_key           text,
    body                text        NOT NULL,
    CONSTRAINT webhook_emitted_events_pkey PRIMARY KEY (id)
);
CREATE INDEX webhook_emitted_events_alerts ON :"schema".webhook_emitted_events (alert_key, created_at) WHERE alert_key IS NOT NULL;

CREATE TABLE :"schema".webhook_event_deliveries (
    id                  uuid        NOT NULL,
    target_id           uuid        NOT NULL,
    event_id            uuid        NOT NULL,
    job_id              uuid,
    changed_at          timestamptz NOT NULL DEFAULT now(),
    state               text        NOT NULL,
    CONSTRAINT webhook_event_deliveries_pkey PRIMARY KEY (id),
    CONSTRAINT webhook_event_deliveries_state CHECK (state = ANY ('{pending,delivered,failed,held}'))
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);
CREATE INDEX webhook_event_deliveries_target ON :"schema".webhook_event_deliveries (target_id, state, id);
CREATE INDEX webhook_event_deliveries_event ON :"schema".webhook_event_deliveries (event_id);

CREATE TABLE :"schema".webhook_tries (
    delivery_id         uuid        NOT NULL,
    target_id           uuid        NOT NULL,
    started_at          timestamptz NOT NULL,
    duration_s          double precision,
    status              integer,
    error               text,
    response            text,
    CONSTRAINT webhook_tries_pkey PRIMARY KEY (delivery_id, started_at)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);
CREATE INDEX webhook_tries_target ON :"schema".webhook_tries (target_id, started_at, delivery_id);

CREATE INDEX open_jobs_webhook ON :"schema".open_jobs
    (state, (left(coalesce(payload ->> 'target', ''), 40)) COLLATE "C", run_after, id)
    WHERE kind = 'rota.webhook';
