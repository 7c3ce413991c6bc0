-- Stores the order in which a task received the outcomes of its steps.

ALTER TABLE :"schema".steps
    ADD COLUMN turn       bigint,
    ADD COLUMN after_turn bigint,
    ADD COLUMN abandoned  boolean NOT NULL DEFAULT false;
