-- Workers store their shared settings, and no digest of them.
-- routines: 

ALTER TABLE :"schema".servers ALTER COLUMN settings_digest DROP NOT NULL;
