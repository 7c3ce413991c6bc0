-- Stores the facts that keep tenants, programs and retention periods apart.

ALTER TABLE :"schema".servers ADD COLUMN origins jsonb;
ALTER TABLE :"schema".declared_kinds ADD COLUMN time_zone text;
CREATE TABLE :"schema".retention_periods (
    setting             text             NOT NULL,
    kind                text             NOT NULL,
    keep_s              double precision NOT NULL,
    origin              text             NOT NULL,
    since               timestamptz      NOT NULL,
    seen_at             timestamptz      NOT NULL,
    CONSTRAINT retention_periods_pkey PRIMARY KEY (setting, kind, keep_s)
);
ALTER TABLE :"schema".forever_keys
    ADD COLUMN has_owner boolean NOT NULL DEFAULT false, ADD COLUMN tenant text, ADD COLUMN shared_call uuid;
ALTER TABLE :"schema".throttle_keys
    ADD COLUMN has_owner boolean NOT NULL DEFAULT false, ADD COLUMN tenant text, ADD COLUMN shared_call uuid;
