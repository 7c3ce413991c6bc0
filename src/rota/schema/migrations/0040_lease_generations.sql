-- Groups the counted leases into generations, so that a count skips the dead index entries of those that have ended.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN lease_generation bigint;

CREATE TABLE :"schema".lease_generations (
    kind text NOT NULL,
    generation bigint NOT NULL,
    earlier bigint[] NOT NULL,
    PRIMARY KEY (kind, generation)
) WITH (autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0);
