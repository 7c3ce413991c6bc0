-- Records the global limits that each worker declares.

ALTER TABLE :"schema".servers ADD COLUMN limits jsonb NOT NULL DEFAULT '{}';
