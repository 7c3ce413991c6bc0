-- Workers store their shared settings, and no digest of them.

ALTER TABLE :"schema".servers ALTER COLUMN settings_digest DROP NOT NULL;
