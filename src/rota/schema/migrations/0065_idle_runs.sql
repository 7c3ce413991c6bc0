-- Records that a run waits for a step in its worker's memory.

ALTER TABLE :"schema".steps
    ADD COLUMN watched_epoch bigint;
