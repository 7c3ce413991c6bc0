-- Workers store their shared settings, and no digest of them.
-- routines: a57cf70a4d

ALTER TABLE :"schema".servers ALTER COLUMN settings_digest DROP NOT NULL;
