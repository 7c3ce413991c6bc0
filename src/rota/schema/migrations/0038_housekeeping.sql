-- Gives every table a replica identity, and records failures of housekeeping.

CREATE UNIQUE INDEX queued_counts_key ON :"schema".queued_counts (scope, kind);

ALTER TABLE :"schema".ended_changes REPLICA IDENTITY FULL;
ALTER TABLE :"schema".queued_counts REPLICA IDENTITY USING INDEX queued_counts_key;
DROP INDEX :"schema".queued_counts_scope;
ALTER TABLE :"schema".webhook_secrets REPLICA IDENTITY FULL;

ALTER TABLE :"schema".gateways
    ADD COLUMN housekeeping_failures jsonb;
ALTER TABLE :"schema".servers
    ADD COLUMN housekeeping_failures jsonb;
