-- Records that a job waits for a job of another tenant.

ALTER TABLE :"schema".dependencies ADD COLUMN other_tenant boolean NOT NULL DEFAULT false;
