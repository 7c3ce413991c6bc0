-- Records the facts that explain why a worker starts no job.

ALTER TABLE :"schema".servers ADD COLUMN facts jsonb NOT NULL DEFAULT '{}';
