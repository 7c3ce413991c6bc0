-- The console's accounts, sessions, API tokens, failed logins and audit log. Workers use none of these tables.
--
-- The names have a prefix, because an application may share this schema or have it on its search path.
-- Secrets are stored only as hashes: Argon2 for passwords, and SHA-256 for the random ones.

CREATE TABLE :"schema".console_accounts (
    id                  bigint      GENERATED ALWAYS AS IDENTITY,
    name                text        COLLATE "C" NOT NULL,   -- normalised and in lower case
    role                text        NOT NULL,
    tenant              text,                               -- null: the whole deployment
    payloads            boolean     NOT NULL,
    password_hash       text,                               -- null: no login by password
    sso                 boolean     NOT NULL,               -- may log in through the OpenID Connect provider
    sso_subject         text,                               -- given by an admin, or stored at the first such login
    sso_issuer          text,                               -- stored at the first such login
    created_at          timestamptz NOT NULL DEFAULT now(),
    last_login_at       timestamptz,
    CONSTRAINT console_accounts_pkey PRIMARY KEY (id),
    CONSTRAINT console_accounts_name UNIQUE (name),
    CONSTRAINT console_accounts_sso_subject UNIQUE (sso_subject),
    CONSTRAINT console_accounts_role CHECK (role IN ('viewer', 'operator', 'admin')),
    CONSTRAINT console_accounts_tenant_not_empty CHECK (tenant <> '')
);
CREATE INDEX console_accounts_tenant ON :"schema".console_accounts (tenant, name);

-- A session ends when it has been unused for `idle`, and at `expires_at` at the latest.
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

-- Role, tenant and payloads are upper limits: a request gets only the rights that the token's account also has.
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

-- Login attempts that have not succeeded, by the name that was typed, whether or not an account has it. The name is
-- hashed, because people sometimes type their password into that field.
CREATE TABLE :"schema".auth_failures (
    name_hash           bytea       NOT NULL,
    failures            integer     NOT NULL,
    locked              boolean     NOT NULL,
    expires_at          timestamptz NOT NULL,               -- the count and the lockout end at this time
    refusals            bigint      NOT NULL DEFAULT 0,     -- the logins that this lockout has refused
    CONSTRAINT auth_failures_pkey PRIMARY KEY (name_hash)
);
CREATE INDEX auth_failures_expiry ON :"schema".auth_failures (expires_at);

-- Accounts without their password hashes, and with their lockouts.
CREATE VIEW :"schema".console_account_details AS
SELECT a.id, a.name, a.role, a.tenant, a.payloads, a.password_hash IS NOT NULL AS has_password, a.sso, a.sso_subject,
       a.created_at, a.last_login_at,
       (SELECT f.expires_at FROM :"schema".auth_failures AS f
        WHERE f.name_hash = sha256(convert_to(a.name, 'UTF8')) AND f.locked AND f.expires_at > now()) AS locked_until
FROM :"schema".console_accounts AS a;

-- An entry names its actor as text, so that it outlives the account.
CREATE TABLE :"schema".console_audit (
    id                  bigint      GENERATED ALWAYS AS IDENTITY,
    at                  timestamptz NOT NULL DEFAULT now(),
    actor               text        NOT NULL,
    token               text,                               -- the name of the API token that the actor used
    tenant              text,
    action              text        NOT NULL,
    outcome             text        NOT NULL,
    address             text,
    details             jsonb       NOT NULL,
    is_copy             boolean     NOT NULL DEFAULT false, -- a tenant's version of an entry of the deployment
    CONSTRAINT console_audit_pkey PRIMARY KEY (id)
);
CREATE INDEX console_audit_tenant ON :"schema".console_audit (tenant, id) WHERE tenant IS NOT NULL;
