-- Workers store their shared settings, and no digest of them.
-- oldest program: 97
-- routines: 2631b87db2

ALTER TABLE :"schema".servers ALTER COLUMN settings_digest DROP NOT NULL;
