-- Records why a job was queued again, and counts the failed tries for the charts.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN released_as text,
    ADD COLUMN released_epoch bigint;

ALTER TABLE :"schema".queued_counts
    ADD COLUMN retrying bigint NOT NULL DEFAULT 0,
    ADD COLUMN suspended bigint NOT NULL DEFAULT 0;

ALTER TABLE :"schema".ended_changes
    ADD COLUMN retried integer NOT NULL DEFAULT 0;

ALTER TABLE :"schema".ended_series
    ADD COLUMN retried bigint NOT NULL DEFAULT 0;
