-- Stores the template that a runner job needs, and the work for which it is charged.

ALTER TABLE :"schema".runner_jobs
    ADD COLUMN template text,
    ADD COLUMN work_key text;

ALTER TABLE :"schema".open_jobs
    ADD COLUMN again_epoch bigint;
