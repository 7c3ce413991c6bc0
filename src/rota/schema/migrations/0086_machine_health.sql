-- Records the failures of exec servers and runners.

CREATE TABLE :"schema".machine_failures (
    work      text        NOT NULL,
    pool      text        NOT NULL,
    service   text        NOT NULL,
    machine   text        NOT NULL,
    call      text        NOT NULL,
    failed_at timestamptz NOT NULL,
    CONSTRAINT machine_failures_pkey PRIMARY KEY (work, pool, service, machine, call)
);
CREATE INDEX machine_failures_age ON :"schema".machine_failures (failed_at);

CREATE TABLE :"schema".failing_machines (
    pool          text        NOT NULL,
    service       text        NOT NULL,
    machine       text        NOT NULL,
    failing_since timestamptz NOT NULL,
    failed_at     timestamptz NOT NULL,
    last_error    text        NOT NULL,
    strikes       text[]      NOT NULL DEFAULT '{}',
    only_tenant   text,
    resting_since timestamptz,
    trials        integer     NOT NULL DEFAULT 0,
    trial_at      timestamptz,
    CONSTRAINT failing_machines_pkey PRIMARY KEY (pool, service, machine)
);
