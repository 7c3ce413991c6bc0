-- Stores the queues and limits of each task, for autoscalers.

CREATE TABLE :"schema".declared_kinds (
    kind                text        NOT NULL,
    roles               text[]      NOT NULL,
    limits              jsonb       NOT NULL,
    CONSTRAINT declared_kinds_pkey PRIMARY KEY (kind)
);

ALTER TABLE :"schema".servers ADD COLUMN declared jsonb;
