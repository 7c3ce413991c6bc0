-- Stores messages to jobs.

CREATE TABLE :"schema".messages (
    job_id  uuid NOT NULL,
    number  bigint NOT NULL,
    sent_at timestamptz NOT NULL,
    name    text COLLATE "C" NOT NULL,
    key     text COLLATE "C",
    value   text,
    PRIMARY KEY (job_id, number)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 2000);
CREATE INDEX messages_unread ON :"schema".messages (job_id, name, number) WHERE value IS NOT NULL;
CREATE UNIQUE INDEX messages_key ON :"schema".messages (job_id, name, key) WHERE key IS NOT NULL;

CREATE TABLE :"schema".mailboxes (
    job_id      uuid PRIMARY KEY,
    last_number bigint NOT NULL
) WITH (fillfactor = 70);

CREATE UNLOGGED TABLE :"schema".pending_messages (
    sender xid8 NOT NULL DEFAULT pg_current_xact_id(),
    number bigint GENERATED ALWAYS AS IDENTITY,
    job_id uuid NOT NULL,
    name   text COLLATE "C" NOT NULL,
    key    text COLLATE "C",
    value  text,
    at     timestamptz,
    unread bigint,
    bytes  bigint,
    PRIMARY KEY (sender, job_id, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);
CREATE UNIQUE INDEX pending_messages_key ON :"schema".pending_messages (job_id, name, key) WHERE key IS NOT NULL;

CREATE INDEX steps_receiving ON :"schema".steps (job_id) WHERE type = 'receive' AND state = 'waiting' AND NOT abandoned;

ALTER TABLE :"schema".steps
    ADD COLUMN topic          text COLLATE "C",
    ADD COLUMN timeout_at     timestamptz,
    ADD COLUMN message_number bigint;
