-- Stores the facts that keep tenants, programs and retention periods apart.

ALTER TABLE :"schema".servers ADD COLUMN origins jsonb;
ALTER TABLE :"schema".declared_kinds ADD COLUMN time_zone text;
