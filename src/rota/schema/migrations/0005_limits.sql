-- Stores what global limits and fair claims need.

ALTER TABLE :"schema".open_jobs ADD COLUMN counted boolean NOT NULL DEFAULT false;
CREATE INDEX open_jobs_counted ON :"schema".open_jobs (kind, tenant) WHERE state = 'leased' AND counted;

CREATE INDEX open_jobs_turn ON :"schema".open_jobs (kind, tenant COLLATE "C", priority DESC, run_after, id)
    WHERE state = 'queued' AND place = 'worker' AND tenant IS NOT NULL;

CREATE TABLE :"schema".starts (
    kind                text        NOT NULL,
    slice_at            timestamptz NOT NULL,
    jobs                integer     NOT NULL,
    CONSTRAINT starts_pkey PRIMARY KEY (kind, slice_at)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0);
