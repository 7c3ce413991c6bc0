-- Stores tracebacks, error groups and failure handlers, and groups the jobs that have already failed.

CREATE TABLE :"schema".job_errors (
    job_id              uuid        NOT NULL,
    epoch               bigint      NOT NULL,
    tries               integer     NOT NULL,
    latest              boolean     NOT NULL,
    failed              boolean     NOT NULL,
    fingerprint         text        NOT NULL,
    tenant              text        NOT NULL,
    CONSTRAINT job_errors_pkey PRIMARY KEY (job_id, fingerprint)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);

CREATE TABLE :"schema".error_counts (
    tries               bigint      NOT NULL,
    failed              bigint      NOT NULL,
    first_seen_at       timestamptz,
    last_seen_at        timestamptz,
    written_s           bigint      NOT NULL DEFAULT floor(date_part('epoch', clock_timestamp())),
    announced           boolean     NOT NULL DEFAULT false,
    fingerprint         text        NOT NULL,
    tenant              text        NOT NULL,
    kind                text,
    error_class         text,
    error               text,
    id                  uuid        NOT NULL DEFAULT gen_random_uuid(),
    CONSTRAINT error_counts_pkey PRIMARY KEY (fingerprint, tenant, written_s, id)
) WITH (fillfactor = 70, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX error_counts_tenant ON :"schema".error_counts (tenant);

CREATE TABLE :"schema".failure_handlers (
    holder              text        NOT NULL,
    kinds               jsonb       NOT NULL,
    seen_at             timestamptz NOT NULL,
    CONSTRAINT failure_handlers_pkey PRIMARY KEY (holder)
);

-- The rule of the function classify_error, which is not installed yet.
WITH failed AS (
    SELECT id, lease_epoch, kind, coalesce(tenant, '') AS tenant, finished_at, last_error,
           last_error LIKE 'The lease ran out%' AS was_lost
    FROM :"schema".ended_jobs WHERE state = 'failed'
), classified AS MATERIALIZED (
    SELECT id, lease_epoch, kind, tenant, finished_at, left(last_error, 500) AS error,
           CASE WHEN was_lost THEN 'LeaseExpired'
                WHEN last_error LIKE '%:%)' THEN substring(left(last_error, 200) FROM '^[A-Z][A-Za-z0-9_]*(?=: | \()')
           END AS error_class,
           CASE WHEN was_lost THEN ''
                ELSE left(regexp_replace(unquoted, '([ ,]*[!-~]*[0-9@/#][!-~]*)+', ' #', 'g'), 200)
           END AS cause
    FROM failed CROSS JOIN regexp_replace(left(last_error, 1000), ' ''[^'']*''|"[^"]*"', ' #', 'g') AS unquoted
), grouped AS MATERIALIZED (
    SELECT *, left(encode(sha256(convert_to(concat(kind, E'\n', error_class, E'\n', cause), 'UTF8')), 'hex'), 16) AS fingerprint
    FROM classified
), listed AS (
    INSERT INTO :"schema".job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant)
    SELECT id, lease_epoch, 1, true, true, fingerprint, tenant FROM grouped
)
INSERT INTO :"schema".error_counts
    (tries, failed, first_seen_at, last_seen_at, announced, fingerprint, tenant, kind, error_class, error)
SELECT count(*), count(*), min(finished_at), max(finished_at), true, fingerprint, tenant, kind, error_class, max(error)
FROM grouped GROUP BY fingerprint, tenant, kind, error_class;

CREATE INDEX job_errors_group ON :"schema".job_errors (fingerprint, job_id);
CREATE INDEX job_errors_tenant ON :"schema".job_errors (fingerprint, tenant, job_id);
CREATE INDEX job_errors_failed ON :"schema".job_errors (fingerprint, job_id) WHERE failed;

ALTER TABLE :"schema".tries ADD COLUMN error_class text, ADD COLUMN fingerprint text, ADD COLUMN traceback text;
