-- Stores notes on the results of steps.

ALTER TABLE :"schema".steps
    ADD COLUMN result_notes text;
