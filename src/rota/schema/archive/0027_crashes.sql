-- What the sweep needs to tell a job that crashes its worker from the jobs beside it (see queue/crashes.py), and the
-- record that an at-most-once job has started. ended_jobs has none of these columns, so a manual retry clears them.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN crashes      integer,  -- the leases that it has lost; null: none
    ADD COLUMN solo_crashes integer,  -- those of them in which it was the only suspect that its worker ran
    ADD COLUMN solo_epoch   bigint,   -- the last lease in which it started as the only suspect
    ADD COLUMN once_epoch   bigint;   -- the lease in which it started, if it must never start again

-- Finds the other jobs that a worker was running when it died.
CREATE INDEX tries_lost ON :"schema".tries (holder, ended_at) WHERE ended IN ('lost', 'fenced');
