-- Stores where a job's tenant came from, its baggage, and the results that it waits for.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN tenant_from     uuid,
    ADD COLUMN baggage         text,
    ADD COLUMN awaited_results uuid[];
ALTER TABLE :"schema".ended_jobs ADD COLUMN tenant_from uuid, ADD COLUMN baggage text;
ALTER TABLE :"schema".pauses
    ADD COLUMN job_ids uuid[];
