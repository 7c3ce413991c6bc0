-- Records the waits of each worker's tasks.

ALTER TABLE :"schema".servers
    ADD COLUMN handler_waits jsonb;
