-- Lets workers name the jobs that wait for a task which none of them has.

ALTER TABLE :"schema".celery_bindings ADD COLUMN old_broker text NOT NULL DEFAULT '';
CREATE INDEX celery_bindings_current ON :"schema".celery_bindings (exchange) WHERE holder <> '' OR expires_at IS NULL;

-- The settings that rota doctor does not compare with those of other workers.
ALTER TABLE :"schema".servers ADD COLUMN uncompared_settings text[];
