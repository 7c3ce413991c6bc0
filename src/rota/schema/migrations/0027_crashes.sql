-- Stores the crashes of a job, and that an at-most-once job has started.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN crashes      integer,
    ADD COLUMN solo_crashes integer,
    ADD COLUMN solo_epoch   bigint,
    ADD COLUMN once_epoch   bigint;

CREATE INDEX tries_lost ON :"schema".tries (holder, ended_at) WHERE ended IN ('lost', 'fenced');
