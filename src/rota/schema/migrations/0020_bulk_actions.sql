-- The progress of actions on all jobs that match a filter.

CREATE TABLE :"schema".bulk_actions (
    id                  uuid        NOT NULL,
    created_at          timestamptz NOT NULL DEFAULT now(),
    as_of               timestamptz NOT NULL,
    progressed_at       timestamptz NOT NULL DEFAULT now(),
    ended_at            timestamptz,
    claimed_at          timestamptz,
    total               bigint      NOT NULL,
    total_exact         boolean     NOT NULL,
    position            uuid,
    action              text        NOT NULL,
    state               text        NOT NULL DEFAULT 'running',
    tenant              text,
    created_by          text        NOT NULL,
    aborted_by          text,
    claimed_by          text,
    error               text,
    filter              jsonb       NOT NULL,
    outcomes            jsonb       NOT NULL DEFAULT '{}',
    skipped             jsonb       NOT NULL DEFAULT '[]',
    CONSTRAINT bulk_actions_pkey PRIMARY KEY (id),
    CONSTRAINT bulk_actions_state CHECK (state IN ('running', 'done', 'aborted', 'failed'))
) WITH (fillfactor = 50);

CREATE INDEX bulk_actions_running ON :"schema".bulk_actions (id) WHERE state = 'running';
CREATE INDEX bulk_actions_tenant ON :"schema".bulk_actions (tenant, id) WHERE tenant IS NOT NULL;
CREATE INDEX bulk_actions_ended ON :"schema".bulk_actions (ended_at) WHERE ended_at IS NOT NULL;
