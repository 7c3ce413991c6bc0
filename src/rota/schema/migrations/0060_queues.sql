-- Stores the pauses, statistics and bulk actions of queues.

CREATE TABLE :"schema".queue_pauses (
    name      text PRIMARY KEY,
    note      text,
    paused_by text NOT NULL,
    paused_at timestamptz NOT NULL,
    until     timestamptz,
    guessed   boolean NOT NULL DEFAULT false
);

CREATE TABLE :"schema".paused_jobs (
    pause    text COLLATE "C" NOT NULL,
    urgency  bigint NOT NULL,
    due_at   timestamptz NOT NULL,
    job_id   uuid NOT NULL,
    PRIMARY KEY (pause, urgency, due_at, job_id)
);

ALTER TABLE :"schema".queued_counts
    ADD COLUMN keyed bigint NOT NULL DEFAULT 0,
    ADD COLUMN queues jsonb;

ALTER TABLE :"schema".bulk_actions ADD COLUMN to_queue text;

CREATE TABLE :"schema".all_bulk_actions (LIKE :"schema".bulk_actions INCLUDING ALL) WITH (fillfactor = 50);
ALTER TABLE :"schema".bulk_actions INHERIT :"schema".all_bulk_actions;
