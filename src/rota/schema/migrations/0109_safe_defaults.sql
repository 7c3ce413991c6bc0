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
-- The cancellations of running jobs in an application's transaction. Each takes effect at the commit, because a locked
-- job could not renew its lease. If the commit cannot lock the job, it leaves the row to a worker's poll.
CREATE TABLE :"schema".pending_cancels (
    id                 uuid    NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    job_id             uuid    NOT NULL,
    reason             text    NOT NULL,
    skips_compensation boolean NOT NULL,
    with_children      boolean NOT NULL
);

-- The holds of limit keys in an application's transaction. Each takes effect at the commit, because it locks the admission.
CREATE UNLOGGED TABLE :"schema".pending_holds (
    id     uuid             NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    key    text             NOT NULL,
    for_s  double precision NOT NULL,
    job_id uuid
);

ALTER TABLE :"schema".steps ADD COLUMN xact_origin text;
ALTER TABLE :"schema".declared_kinds ADD COLUMN signature jsonb;
ALTER TABLE :"schema".passes ADD COLUMN app jsonb;
