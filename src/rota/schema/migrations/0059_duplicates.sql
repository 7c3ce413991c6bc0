-- Stores what a duplicate does to the job that has its key.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN expires_s double precision,
    ADD COLUMN on_duplicate text,
    ADD COLUMN replaced_as uuid,
    ADD COLUMN key_xact xid8;
ALTER TABLE :"schema".open_jobs ALTER COLUMN key_xact SET DEFAULT pg_current_xact_id();
