-- Keeps the signals and messages that do not fit the type of their wait or receive.

CREATE TABLE :"schema".rejected_values (
    job_id      uuid        NOT NULL,
    number      bigint      NOT NULL,  -- from 1, in the order of the rejections
    bytes_total bigint      NOT NULL,  -- the size of this value and all earlier ones, so that no limit needs a scan
    sent_at     timestamptz NOT NULL,
    type        text        NOT NULL,  -- signal or message
    name        text        NOT NULL,
    step        text        NOT NULL,  -- the wait or the receive, which may have been cleared since
    reason      text        NOT NULL,
    value       text        NOT NULL,  -- JSON
    notes       text,
    CONSTRAINT rejected_values_pkey PRIMARY KEY (job_id, number)
);
