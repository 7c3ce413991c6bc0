-- Stores why the work of a runner job has moved to another runner, and tells a runner's sleep from its restart.
-- Indexes the runners that share a name.

ALTER TABLE :"schema".runner_jobs
    ADD COLUMN runner_process text,
    ADD COLUMN absence text,
    ADD COLUMN move_cause text,
    ADD COLUMN moved_to text[],
    ADD COLUMN op_key text;

CREATE INDEX runner_audit_duplicates ON :"schema".runner_audit (at) WHERE event = 'runner has a duplicate';
