-- The console's accounts, sessions, API tokens, failed logins and audit log. Workers use none of these tables.

CREATE TABLE :"schema".console_accounts (
    id                  bigint      GENERATED ALWAYS AS IDENTITY,
    name                text        COLLATE "C" NOT NULL,
    role                text        NOT NULL,
    tenant              text,
    payloads            boolean     NOT NULL,
    password_hash       text,
    sso                 boolean     NOT NULL,
    sso_subject         text,
    sso_issuer          text,
    created_at          timestamptz NOT NULL DEFAULT now(),
    last_login_at       timestamptz,
    CONSTRAINT console_accounts_pkey PRIMARY KEY (id),
    CONSTRAINT console_accounts_name UNIQUE (name),
    CONSTRAINT console_accounts_sso_subject UNIQUE (sso_subject),
    CONSTRAINT console_accounts_role CHECK (role IN ('viewer', 'operator', 'admin')),
    CONSTRAINT console_accounts_tenant_not_empty CHECK (tenant <> '')
);
CREATE INDEX console_accounts_tenant ON :"schema".console_accounts (tenant, name);

CREATE TABLE :"schema".console_sessions (
    secret_hash         bytea       NOT NULL,
    account_id          bigint      NOT NULL REFERENCES :"schema".console_accounts ON DELETE CASCADE,
    used_at             timestamptz NOT NULL DEFAULT now(),
    idle                interval    NOT NULL,
    expires_at          timestamptz NOT NULL,
    CONSTRAINT console_sessions_pkey PRIMARY KEY (secret_hash)
);
CREATE INDEX console_sessions_account ON :"schema".console_sessions (account_id);
CREATE INDEX console_sessions_expiry ON :"schema".console_sessions (expires_at);

CREATE TABLE :"schema".console_links (
    secret_hash         bytea       NOT NULL,
    account_id          bigint      NOT NULL REFERENCES :"schema".console_accounts ON DELETE CASCADE,
    expires_at          timestamptz NOT NULL,
    CONSTRAINT console_links_pkey PRIMARY KEY (secret_hash)
);
CREATE INDEX console_links_account ON :"schema".console_links (account_id);
CREATE INDEX console_links_expiry ON :"schema".console_links (expires_at);

CREATE TABLE :"schema".console_tokens (
    id                  bigint      GENERATED ALWAYS AS IDENTITY,
    secret_hash         bytea       NOT NULL,
    account_id          bigint      NOT NULL REFERENCES :"schema".console_accounts ON DELETE CASCADE,
    name                text        NOT NULL,
    role                text        NOT NULL,
    tenant              text,
    payloads            boolean     NOT NULL,
    created_at          timestamptz NOT NULL DEFAULT now(),
    used_at             timestamptz,
    expires_at          timestamptz,
    CONSTRAINT console_tokens_pkey PRIMARY KEY (id),
    CONSTRAINT console_tokens_secret UNIQUE (secret_hash),
    CONSTRAINT console_tokens_role CHECK (role IN ('viewer', 'operator', 'admin')),
    CONSTRAINT console_tokens_tenant_not_empty CHECK (tenant <> '')
);
CREATE INDEX console_tokens_account ON :"schema".console_tokens (account_id);
CREATE INDEX console_tokens_expiry ON :"schema".console_tokens (expires_at);

CREATE TABLE :"schema".auth_failures (
    name_hash           bytea       NOT NULL,
    failures            integer     NOT NULL,
    locked              boolean     NOT NULL,
    expires_at          timestamptz NOT NULL,
    CONSTRAINT auth_failures_pkey PRIMARY KEY (name_hash)
);
CREATE INDEX auth_failures_expiry ON :"schema".auth_failures (expires_at);

CREATE TABLE :"schema".console_audit (
    id                  bigint      GENERATED ALWAYS AS IDENTITY,
    at                  timestamptz NOT NULL DEFAULT now(),
    actor               text        NOT NULL,
    token               text,
    tenant              text,
    action              text        NOT NULL,
    outcome             text        NOT NULL,
    address             text,
    details             jsonb       NOT NULL,
    CONSTRAINT console_audit_pkey PRIMARY KEY (id)
);
CREATE INDEX console_audit_tenant ON :"schema".console_audit (tenant, id) WHERE tenant IS NOT NULL;
