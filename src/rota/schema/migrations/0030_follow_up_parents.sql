-- Stores the parent of a batch's follow-up.

ALTER TABLE :"schema".batches ADD COLUMN then_parent_id uuid;
