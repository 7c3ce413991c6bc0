-- Stores whether a join raises, which calls a wait races, and when a signal was sent.

ALTER TABLE :"schema".pending_signals ADD COLUMN sent_at timestamptz;
ALTER TABLE :"schema".steps
    ADD COLUMN raises boolean NOT NULL DEFAULT false, ADD COLUMN rivals text[], ADD COLUMN closed_epoch bigint;
