-- Stores the values that a task emits.

CREATE TABLE :"schema".streams (
    job_id      uuid    NOT NULL,
    items       bigint  NOT NULL DEFAULT 0,
    bytes       bigint  NOT NULL DEFAULT 0,
    epoch       bigint  NOT NULL DEFAULT 0,
    sequence    bigint  NOT NULL DEFAULT 0,
    retried_at  bigint  NOT NULL DEFAULT 0,
    is_full     boolean NOT NULL DEFAULT false,
    has_steps   boolean NOT NULL DEFAULT false,
    CONSTRAINT streams_pkey PRIMARY KEY (job_id)
) WITH (fillfactor = 70);

CREATE TABLE :"schema".stream_items (
    job_id      uuid        NOT NULL,
    number      bigint      NOT NULL,
    epoch       bigint      NOT NULL,
    emitted_at  timestamptz NOT NULL,
    tries       integer     NOT NULL,
    place       integer,
    after_step  text COLLATE "C",
    step        text,
    value       text        NOT NULL,
    CONSTRAINT stream_items_pkey PRIMARY KEY (job_id, number)
);
CREATE INDEX stream_items_places ON :"schema".stream_items (job_id, after_step, place) WHERE place IS NOT NULL;
