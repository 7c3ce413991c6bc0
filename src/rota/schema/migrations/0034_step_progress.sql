-- Records the transaction that stored a step.

ALTER TABLE :"schema".steps
    ADD COLUMN xact_id xid8;
