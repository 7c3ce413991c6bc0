-- Stores that a cancelled job compensates.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN compensates           boolean,
    ADD COLUMN compensation_asked_at timestamptz,
    ADD COLUMN compensation_epoch    bigint,
    ADD COLUMN compensation_reason   text;
ALTER TABLE :"schema".ended_jobs
    ADD COLUMN compensates boolean;
