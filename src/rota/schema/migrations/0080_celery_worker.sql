-- Celery's own worker can prefetch jobs, and exchange commands and events.

ALTER TABLE :"schema".open_jobs ADD COLUMN prefetch_epoch bigint;

CREATE UNLOGGED TABLE :"schema".celery_subscriptions (
    address text PRIMARY KEY,
    exchange text,
    pattern text NOT NULL,
    node text,
    queues text[],
    holders text[],
    expires_at timestamptz NOT NULL
);

CREATE UNLOGGED TABLE :"schema".celery_messages (
    address text,
    id bigint GENERATED ALWAYS AS IDENTITY,
    envelope text NOT NULL,
    expires_at timestamptz NOT NULL DEFAULT now() + interval '5 minutes',
    PRIMARY KEY (address, id)
);
