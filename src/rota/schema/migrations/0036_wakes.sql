-- Stores the requests that end a sleep early.

CREATE UNLOGGED TABLE :"schema".pending_wakes (
    id     uuid NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    job_id uuid NOT NULL,
    names  text[],
    at     timestamptz
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);
