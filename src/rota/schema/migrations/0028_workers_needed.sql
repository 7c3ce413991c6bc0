-- Stores the capacity of a worker, for autoscalers.

CREATE TABLE :"schema".role_capacities (
    roles               text[]      NOT NULL,
    kinds               jsonb       NOT NULL,
    concurrency         integer     NOT NULL,
    concurrency_kinds   text[]      NOT NULL,
    cpus                integer     NOT NULL,
    cpu_kinds           text[]      NOT NULL,
    CONSTRAINT role_capacities_pkey PRIMARY KEY (roles)
);
