-- The progress of actions on all jobs that match a filter.
--
-- A server handles one chunk of jobs and advances `position` in the same transaction, so any server can continue an
-- action, and no job is handled or counted twice.

CREATE TABLE :"schema".bulk_actions (
    id            uuid        NOT NULL,
    created_at    timestamptz NOT NULL DEFAULT now(),
    as_of         timestamptz NOT NULL,  -- jobs that were enqueued or ended later are left alone
    progressed_at timestamptz NOT NULL DEFAULT now(),
    ended_at      timestamptz,
    claimed_at    timestamptz,
    total         bigint      NOT NULL,  -- the jobs that matched at the start
    total_exact   boolean     NOT NULL,  -- false: at least that many
    position      uuid,  -- the next chunk has the ids below this; null: the first
    action        text        NOT NULL,
    state         text        NOT NULL DEFAULT 'running',
    tenant        text,  -- of the user who started it; null: the deployment
    created_by    text        NOT NULL,
    aborted_by    text,
    claimed_by    text,  -- the server that is working on it
    error         text,
    filter        jsonb       NOT NULL,
    outcomes      jsonb       NOT NULL DEFAULT '{}',  -- the number of jobs with each outcome
    skipped       jsonb       NOT NULL DEFAULT '[]',  -- the first few jobs of each outcome that changed nothing
    to_queue      text,  -- of a move
    dependents       bigint   NOT NULL DEFAULT 0,  -- the jobs that were cancelled with its own
    later_dependents bigint   NOT NULL DEFAULT 0,  -- those that end with the jobs that it has asked to stop
    paused           bigint   NOT NULL DEFAULT 0,  -- the jobs that it has made due, but that a pause holds
    unchecked_below  uuid,  -- no job is changed before the filter has been checked in the jobs below this id
    CONSTRAINT bulk_actions_pkey PRIMARY KEY (id),
    CONSTRAINT bulk_actions_state CHECK (state IN ('running', 'done', 'aborted', 'failed'))
) WITH (fillfactor = 50);
CREATE INDEX bulk_actions_running ON :"schema".bulk_actions (id) WHERE state = 'running';
CREATE INDEX bulk_actions_tenant ON :"schema".bulk_actions (tenant, id) WHERE tenant IS NOT NULL;
CREATE INDEX bulk_actions_ended ON :"schema".bulk_actions (ended_at) WHERE ended_at IS NOT NULL;

-- Statements use this table, in which the rows of bulk_actions appear too. Both must exist, because users' grants name them.
CREATE TABLE :"schema".all_bulk_actions (LIKE :"schema".bulk_actions INCLUDING ALL) WITH (fillfactor = 50);
ALTER TABLE :"schema".bulk_actions INHERIT :"schema".all_bulk_actions;
