-- Workers store their shared settings, and no digest of them.
-- routines: d94c4d7fc0

ALTER TABLE :"schema".servers ALTER COLUMN settings_digest DROP NOT NULL;
