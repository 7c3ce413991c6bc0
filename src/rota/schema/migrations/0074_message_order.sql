-- Records the job that was last sent a message for each open key.

CREATE TABLE :"schema".last_recipients (
    job_id     uuid NOT NULL,
    is_changed boolean NOT NULL DEFAULT false,
    dedupe_key text PRIMARY KEY
) WITH (fillfactor = 70);
CREATE INDEX last_recipients_job ON :"schema".last_recipients (job_id);

-- The grant rules of migration 51 also cover the tables up to here. An earlier release may have stopped in between.
UPDATE :"schema".migrations SET grants_pending = true WHERE number = 51;
