-- The template that a runner job needs, and the piece of work for which it is charged.
-- oldest program: 23

ALTER TABLE :"schema".runner_jobs
    ADD COLUMN template text,   -- NAME or NAME:VERSION
    ADD COLUMN work_key text;   -- the jobs of an execution that share it are charged once

ALTER TABLE :"schema".open_jobs
    ADD COLUMN again_epoch bigint;  -- the last lease that ended with rota.Again; later runner jobs are new work
