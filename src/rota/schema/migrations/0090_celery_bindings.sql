-- Stores the bindings of Celery's queues and the old brokers of its workers, and finds the expired results of rpc://.

CREATE INDEX celery_messages_expiry ON :"schema".celery_messages (expires_at);

CREATE TABLE :"schema".celery_bindings (
    exchange text,
    routing_key text,
    queue text,
    holder text,  -- of a temporary queue: the connection that renews the row; otherwise empty
    exchange_type text NOT NULL,  -- direct, topic or fanout
    expires_at timestamptz,  -- null: never
    PRIMARY KEY (exchange, routing_key, queue, holder)
);

CREATE TABLE :"schema".celery_old_brokers (
    description text PRIMARY KEY,  -- its server, its database number or virtual host, and its key prefix
    seen_at timestamptz NOT NULL
);
