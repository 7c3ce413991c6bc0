-- Who works here, what is due by the clock, and what is held back: the worker processes, the passes, the pauses.

-- One row for each start of a worker process, for people and for what they ask (which kinds does nobody take, who has
-- other settings). Nothing is recovered by it: the sweep reads the job rows alone. Unlogged: every process writes its
-- row again within seconds.
CREATE UNLOGGED TABLE :"schema".servers (
    holder                text        NOT NULL,
    host                  text        NOT NULL,
    pid                   integer     NOT NULL,
    version               text        NOT NULL,
    role                  text        NOT NULL,
    settings_digest       text,  -- unused: see previous_release.sql
    kinds                 jsonb       NOT NULL,  -- the kinds that it takes, each with its limit: {"thumbnail": 4}
    running               jsonb       NOT NULL,  -- how many of each run now: {"thumbnail": 2}
    passes                jsonb       NOT NULL,  -- all passes of its program's code: {"nightly": {"schedule": …}}
    draining              boolean     NOT NULL,
    started_at            timestamptz NOT NULL,
    seen_at               timestamptz NOT NULL,
    limits                jsonb       NOT NULL DEFAULT '{}',
    facts                 jsonb       NOT NULL DEFAULT '{}',
    declared              jsonb,
    housekeeping_failures jsonb,  -- the tasks that keep failing: see rota.io.health.housekeeping
    settings              jsonb,  -- the shared ones that are not at their default: see rota.settings.shared
    pass_expiries         jsonb,  -- expires_s by pass
    program               integer,  -- tells an upgrade whether its release is supported: see fragments.sql
    handler_waits         jsonb,  -- its running jobs that wait for other jobs, as an array of HandlerWait
    uncompared_settings   text[],  -- those that Rota has chosen for this worker, or that do not apply to it
    origins               jsonb,  -- the modules of its app and its tasks: see rota.queue.fleet.origins
    CONSTRAINT servers_pkey PRIMARY KEY (holder)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 200, autovacuum_vacuum_scale_factor = 0);

-- One row for each pass. Its name is the kind of its runs, and `pass:` and the name is their open-scope key.
CREATE TABLE :"schema".passes (
    name          text        NOT NULL,
    schedule      text        NOT NULL,
    priority      integer     NOT NULL,
    due_at        timestamptz NOT NULL,  -- of the open run, or of the last one
    created_at    timestamptz NOT NULL,
    missing_since timestamptz,  -- since when its app runs without it
    removed_at    timestamptz,  -- since when it is gone; its scheduled times are kept
    extra         boolean     NOT NULL,  -- a person asked for the open run; the one of due_at is still to come
    expires_s     double precision,  -- how long after its due time a run may start
    app           jsonb,  -- the app that declared it last, as in servers.origins
    renamed_to    text,  -- the pass whose task has this name as an alias: see renamed_passes.sql
    CONSTRAINT passes_pkey PRIMARY KEY (name)
);

-- What nobody may claim for now. `name` is a kind or a tenant; empty for all.
CREATE TABLE :"schema".pauses (
    scope     text        NOT NULL,
    name      text        NOT NULL,
    note      text,
    paused_by text        NOT NULL,
    paused_at timestamptz NOT NULL,
    until     timestamptz,
    job_ids   uuid[],  -- the tenant's jobs that have paused it: see passes_pause in start_rules.sql
    CONSTRAINT pauses_pkey PRIMARY KEY (scope, name),
    CONSTRAINT pauses_scope CHECK (scope IN ('kind', 'tenant', 'all') AND (scope = 'all') = (name = ''))
);
