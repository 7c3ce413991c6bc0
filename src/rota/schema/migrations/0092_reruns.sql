-- Stores the facts that decide what a job keeps when it runs again.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN progress_step integer,
    ADD COLUMN replace_key text,
    ADD COLUMN again_progress jsonb;
ALTER TABLE :"schema".ended_jobs
    ADD COLUMN progress_step integer,
    ADD COLUMN replace_key text,
    ADD COLUMN ended_with_dependency boolean,
    ADD COLUMN expires_at timestamptz,
    ADD COLUMN expires_s double precision,
    ADD COLUMN again_progress jsonb;
-- The existing rows keep their null.
ALTER TABLE :"schema".ended_jobs ALTER COLUMN ended_with_dependency SET DEFAULT false;
ALTER TABLE :"schema".tries ADD COLUMN end_reason text, ADD COLUMN failed_step text, ADD COLUMN undo_jobs uuid[];
ALTER TABLE :"schema".steps ADD COLUMN end_reason text, ADD COLUMN follows_failure boolean NOT NULL DEFAULT false;
