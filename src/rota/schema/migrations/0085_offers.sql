-- Records what an idle worker can start, so that a notification can name its worker.

ALTER TABLE :"schema".waiting
    ADD COLUMN queues text[],
    ADD COLUMN no_slot text[],
    ADD COLUMN has_jobs boolean NOT NULL DEFAULT false,
    ADD COLUMN listens boolean NOT NULL DEFAULT true;
