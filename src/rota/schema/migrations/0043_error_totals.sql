-- Sums each error group over its tenants.

ALTER TABLE :"schema".error_counts
    ADD COLUMN totalled boolean NOT NULL DEFAULT false;

CREATE TABLE :"schema".error_totals (
    tries bigint NOT NULL,
    failed bigint NOT NULL,
    first_seen_at timestamptz,
    last_seen_at timestamptz,
    last_tenant text,
    kind text,
    fingerprint text NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (fingerprint, id)
) WITH (autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0.02);
