-- Lets the jobs of one unique key run one at a time.

ALTER TABLE :"schema".open_jobs ADD COLUMN serial_key text COLLATE "C", ADD COLUMN serial_turn boolean;
ALTER TABLE :"schema".ended_jobs ADD COLUMN serial_key text COLLATE "C";
