-- The two job tables. open_jobs has the queued and running jobs, and stays small however long the history is. A completion
-- moves the row to ended_jobs. Users read both through the view `jobs`, in jobs.sql.
--
-- A plain job needs only these columns of open_jobs:
--   id, kind, payload, created_at     What to run. `kind` is the name of the task.
--   state, priority, run_after        A claim takes the due `queued` jobs of the highest priority, and makes them `leased`.
--                                     A job that waits without a timeout has the run_after `never`: see fragments.sql.
--   leased_by, lease_until            The worker that runs it, and when that lease expires unless it is renewed.
--   lease_epoch                       Counts the claims. A worker's writes must match it (fencing). Each other column
--                                     whose name ends in _epoch stores one of its values, and so refers to one run.
--   started_at, tries, max_tries, last_error
--
-- Every other column, index and trigger belongs to one feature, and is explained under that feature's heading below the
-- table. The columns are in the order in which migrations add them, so that new and upgraded databases are identical.
-- docs/adr/0001-job-tables.md has the cost of each index and trigger.

CREATE TABLE :"schema".open_jobs (
    id                    uuid        NOT NULL,
    run_after             timestamptz NOT NULL DEFAULT now(),
    created_at            timestamptz NOT NULL DEFAULT now(),
    started_at            timestamptz,
    heartbeat_at          timestamptz,
    lease_until           timestamptz,
    cancel_asked_at       timestamptz,
    lease_epoch           bigint      NOT NULL DEFAULT 0,
    priority              integer     NOT NULL DEFAULT 0,
    tries                 integer     NOT NULL DEFAULT 0,
    max_tries             integer,
    kind                  text        NOT NULL,
    state                 text        NOT NULL DEFAULT 'queued',
    place                 text        NOT NULL DEFAULT 'worker',
    tenant                text,
    dedupe_key            text,
    dedupe_scope          text,
    leased_by             text,
    last_error            text,
    execution_id          text,
    trace                 text,
    payload               jsonb       NOT NULL,
    progress              jsonb,
    parent_id             uuid,
    batch_id              uuid,
    counted               boolean     NOT NULL DEFAULT false,
    timeout_s             double precision,
    awaited               boolean,
    own_run_after         timestamptz,
    crashes               integer,
    solo_crashes          integer,
    solo_epoch            bigint,
    once_epoch            bigint,
    again_epoch           bigint,
    compensates           boolean,
    compensation_asked_at timestamptz,
    compensation_epoch    bigint,
    compensation_reason   text,
    lease_generation      bigint,
    queue                 text,
    order_key             text COLLATE "C",
    limit_key             text COLLATE "C",
    key_concurrency       integer,
    key_rate_count        integer,
    key_rate_s            double precision,
    expires_at            timestamptz,
    key_stage             text,
    parked_at             timestamptz,
    has_turn              boolean,
    released_as           text,
    released_epoch        bigint,
    needs                 text,
    set_aside_for         integer,
    set_aside_due         timestamptz,
    tenant_from           uuid,
    baggage               text,
    awaited_results       uuid[],
    expires_s             double precision,
    on_duplicate          text,
    replaced_as           uuid,
    key_xact              xid8        DEFAULT pg_current_xact_id(),
    redeliveries          integer,
    payload_notes         text,
    received_notes        text,
    start_claim           bigint,
    prefetch_epoch        bigint,
    grace_until           timestamptz,
    placed_epoch          bigint,
    interrupted_epoch     bigint,
    progress_step         integer,
    replace_key           text,
    again_progress        jsonb,
    serial_key            text COLLATE "C",
    serial_turn           boolean,
    handles_error         boolean,
    chunk_id              uuid,
    chunk_size            integer,
    chunk_max             integer,
    unknown_since         timestamptz,
    -- A claim adds a second entry for each row, which in a full page costs a search for dead entries and a split.
    CONSTRAINT open_jobs_pkey PRIMARY KEY (id) WITH (fillfactor = 45),
    CONSTRAINT open_jobs_state CHECK (state IN ('queued', 'leased'))
) WITH (
    -- Each job is updated once and deleted once: room on the page for the update, and vacuum after a few thousand
    -- dead rows whatever the table's size, without the pauses that suit big tables.
    fillfactor = 80,
    autovacuum_vacuum_scale_factor = 0.02,
    autovacuum_vacuum_threshold = 2000,
    autovacuum_analyze_scale_factor = 0.05,
    autovacuum_analyze_threshold = 2000,
    autovacuum_vacuum_cost_delay = 0
);

-- ## Plain jobs
-- The order of a claim. A statement must spell out the conditions of a partial index, or its plan cannot use that index.
CREATE INDEX open_jobs_next ON :"schema".open_jobs (kind, priority DESC, run_after, id)
    WHERE state = 'queued' AND place = 'worker';
-- The sweep finds the expired leases.
CREATE INDEX open_jobs_lease ON :"schema".open_jobs (lease_until) WHERE state = 'leased';

-- ## Options and progress
--   timeout_s                  The time limit of each try.
--   trace, baggage             The W3C context of the enqueue. The job's metadata is JSON on the second line of `trace`.
--   payload_notes              What the payload's JSON cannot show: see queue/payloads/note.py.
--   progress, heartbeat_at     The last ctx.progress, and its time. A heartbeat_at one microsecond before started_at marks
--                              a prefetched job, which may not have started: see prefetch.sql.
--   progress_step              The number of the step in or after which the progress was reported, so that a retry clears
--                              both together. 0 is before the first step, and null is unknown.
--   again_progress             The progress at the last rota.Again. No retry repeats that work, so clearing restores it.
-- The trigger payload_replaced keeps the names of the fields whose values the job loses: see removed_fields.sql.

-- ## Retries and lost leases
--   released_as, released_epoch  Why that run ended with the job queued again: retrying, suspended or scheduled. Sweeps and
--                                gateways set neither.
--   interrupted_epoch          The last run, if it was requeued unfinished or its worker was shutting down.
--   grace_until                The sweep waits for the worker until then. It is void if it is before lease_until.
--   crashes, solo_crashes      The lost leases (null: none), and those in which it was its worker's only suspect.
--   solo_epoch                 The last run that it started as the only suspect.
--   once_epoch, start_claim    The run that has started an at-most-once job, and the worker's number for the claim that
--                              recorded this: see disown.sql.

-- ## Cancellation
--   cancel_asked_at            When the running job was cancelled. Its worker polls for it.
CREATE INDEX open_jobs_cancel ON :"schema".open_jobs (leased_by) WHERE cancel_asked_at IS NOT NULL;

-- ## Unique jobs (duplicates.sql)
--   dedupe_key, dedupe_scope   The key, and how long the job holds it: while it is open, while it is queued, or as the
--                              tables forever_keys and throttle_keys say.
--   on_duplicate               With the scope queued: queued, replace, merge or debounce. Null: unknown.
--   replaced_as                The id that the last duplicate to change the payload would have had.
--   replace_key                Its replace or debounce key, even after it has released that. Only a manual retry reads it.
CREATE UNIQUE INDEX open_jobs_open_key ON :"schema".open_jobs (dedupe_key) WHERE dedupe_scope = 'open';
CREATE UNIQUE INDEX open_jobs_queued_key ON :"schema".open_jobs (dedupe_key)
    WHERE dedupe_scope = 'queued' AND state = 'queued';

-- ## One job of a unique key at a time (serial_keys.sql)
--   serial_key                 `queued:` and its key of the queued scope, even after it has released that. A cancelled job
--                              that has not stopped yet, and its successors, have `open:` and their open key.
--   serial_turn                True from its first claim, so that the other jobs of the key wait. It is false between two
--                              rounds of rota.Again, and if a duplicate does its work. A manual retry makes it null again.
-- The triggers take_serial_turn, serial_job_repeats, serial_job_moved and keyed_job_ended pass the turn on.
CREATE INDEX open_jobs_serial_key ON :"schema".open_jobs (serial_key, serial_turn, id) WHERE serial_key IS NOT NULL;

-- ## Queues and pauses (queues.sql)
--   queue                      The queue that the job names. Null: the default queues of its kind.
--   set_aside_due              Its run_after before a long pause set it aside. The trigger set_aside_job_moved clears it.
-- The queues that a kind's jobs name, and the order of a claim by queue.
CREATE INDEX open_jobs_queue ON :"schema".open_jobs (kind, queue COLLATE "C", run_after)
    WHERE queue IS NOT NULL AND state = 'queued';
CREATE INDEX open_jobs_queue_next ON :"schema".open_jobs (queue COLLATE "C", priority DESC, run_after, id)
    WHERE state = 'queued' AND place = 'worker' AND queue IS NOT NULL;

-- ## Tenants and fleet-wide limits (limits.sql)
--   tenant, tenant_from        The tenant, and the job from which it is inherited, or the ancestor that has paused it.
--   counted, lease_generation  Whether the lease counts against a limit, and its row in lease_generations. Null is
--                              generation 0, which every count includes.
--   awaited_results            With a tenant_limit: the jobs for which the task has called app.result.
-- A fair claim goes from tenant to tenant in byte order, which is also Python's, so a worker knows which it served last.
CREATE INDEX open_jobs_turn ON :"schema".open_jobs (kind, tenant COLLATE "C", priority DESC, run_after, id)
    WHERE state = 'queued' AND place = 'worker' AND tenant IS NOT NULL;
CREATE INDEX open_jobs_generation ON :"schema".open_jobs (kind, coalesce(lease_generation, 0))
    WHERE state = 'leased' AND counted;

-- ## Chunk tasks (chunks.sql)
--   chunk_id, chunk_size       While it is leased: a random id that the jobs of its chunk share, and their number.
--   chunk_max                  The size of its largest next chunk, after a call has failed. Null: the task's size.

-- ## Deploys
--   unknown_since              When a worker first found an argument that its task does not have.

-- ## Deadlines
--   expires_at, expires_s      The deadline for the first start, and its duration. With a duration, expires_at is null
--                              until the jobs in `after` have ended.
CREATE INDEX open_jobs_expiry ON :"schema".open_jobs (expires_at) WHERE expires_at IS NOT NULL AND started_at IS NULL;

-- ## Order keys and key limits (start_conditions.sql, admission.sql)
-- The admission parks each due job that has such a key, and admits it when its keys allow. The triggers keyed_job_changed
-- and keyed_job_ended have it examine the key again.
--   order_key, has_turn        has_turn is true once the job holds the key, and false if a duplicate does its work.
--   limit_key, key_concurrency, key_rate_count, key_rate_s
--   key_stage, parked_at       Null (not examined), serial, order or limit (parked for that key), or admitted; and the
--                              run_after that it had before it was parked.
--   key_xact                   The last transaction that has added the job, or parked or admitted it for its limit key.
CREATE INDEX open_jobs_unexamined ON :"schema".open_jobs (run_after, id)
    WHERE coalesce(order_key, limit_key) IS NOT NULL AND key_stage IS NULL;
CREATE INDEX open_jobs_order_key ON :"schema".open_jobs (order_key, has_turn, id) WHERE order_key IS NOT NULL;
CREATE INDEX open_jobs_limit_key ON :"schema".open_jobs (limit_key, key_stage, priority DESC, parked_at, id)
    WHERE limit_key IS NOT NULL;
-- The jobs of a key that its cursor may not have seen.
CREATE INDEX open_jobs_order_xact ON :"schema".open_jobs (hashtextextended(order_key, 0), key_xact)
    WHERE order_key IS NOT NULL AND key_xact IS NOT NULL;
CREATE INDEX open_jobs_limit_xact ON :"schema".open_jobs (hashtextextended(limit_key, 0), key_xact)
    WHERE limit_key IS NOT NULL AND key_stage IS NOT NULL AND key_xact IS NOT NULL;
-- The different kinds, queues and tenants that wait for a limit key. Their texts together could be too long for an index.
-- Only parked_routes repeats this condition, so no other statement's plan can choose the index.
CREATE INDEX open_jobs_limit_route ON :"schema".open_jobs
    (hashtextextended(limit_key, 0), hashtextextended(coalesce(queue, '') || ' ' || kind, 0),
     hashtextextended(coalesce(tenant, ''), 0))
    WHERE :unindexed(key_stage) = 'limit';

-- ## Children, batches and dependencies (dependencies.sql, batches.sql)
-- The triggers holder_repeats and awaited_job_suspended end a batch's wait for a job that may never end.
--   parent_id, batch_id        The job that enqueued it, and its row in `batches`.
--   awaited                    It has a dependent, so the trigger awaited_job_ended records its end.
--   own_run_after              Its start time while it waits for other jobs. The trigger dependent_moved stores a new one.
-- The triggers cancel_late_child and parents_follow deal with the children of a cancelled job: see cancellations.sql.
CREATE INDEX open_jobs_parent ON :"schema".open_jobs (parent_id) WHERE parent_id IS NOT NULL;
CREATE INDEX open_jobs_batch ON :"schema".open_jobs (batch_id) WHERE batch_id IS NOT NULL;

-- ## Durable steps (steps.sql)
--   again_epoch                The last run that ended with rota.Again. Later runner jobs are new work.
--   received_notes             payload_notes with a snapshot of what the task has received, until rota.Again.
--   compensates                A task with compensate=True has made a step call. Null: no.
--   compensation_asked_at, compensation_epoch, compensation_reason: the first cancellation of such a job.
--   handles_error              Its latest step call cleans up after another error than that. Null: not known.

-- ## Celery and other adapters (celery.sql)
--   execution_id               The ID that the other framework has given the job. For a runner job, its execution.
--   redeliveries               The retries that an adapter has added: see worker/completions/reported.py. Null: none.
--   prefetch_epoch             The lease under which it waits in a celery worker: see mark_prefetched.sql.
--   placed_epoch               Its lease_epoch when place_delayed.sql last examined it.
CREATE INDEX open_jobs_execution ON :"schema".open_jobs (execution_id)
    WHERE execution_id IS NOT NULL AND place = 'worker';
-- The tasks with a countdown, an eta or a retry, until place_delayed.sql has examined them.
CREATE INDEX open_jobs_delayed ON :"schema".open_jobs (run_after)
    WHERE run_after > created_at AND execution_id IS NOT NULL AND state = 'queued' AND place = 'worker'
      AND placed_epoch IS DISTINCT FROM lease_epoch AND lease_epoch = coalesce(released_epoch, 0);

-- ## Runners (runners.sql)
--   place                      Where the job runs: worker, or else the target of a runner job.
-- The order of a gateway's claim, and the count of each tenant's running jobs.
CREATE INDEX open_jobs_runner_next ON :"schema".open_jobs (place, priority DESC, created_at, id)
    WHERE state = 'queued' AND place <> 'worker';
CREATE INDEX open_jobs_runner_held ON :"schema".open_jobs (place, tenant) WHERE state = 'leased' AND place <> 'worker';

-- ## Webhooks (webhooks.sql)
-- The queue of each target, so that a claim reaches one target's jobs without reading another's backlog.
CREATE INDEX open_jobs_webhook ON :"schema".open_jobs
    (state, (left(coalesce(payload ->> 'target', ''), 40)) COLLATE "C", run_after, id)
    WHERE kind = 'rota.webhook';

-- ## Upgrades (previous_release.sql)
-- The trigger check_claim refuses the claims of unsupported workers, and of those that would misread a value.
-- The trigger check_retention keeps the previous release from deleting jobs before their stored period has passed.
--   needs, set_aside_for       Unused, and due to be dropped.

-- ## Ended jobs
-- The columns mean the same as in open_jobs. Its own are finished_at, result, result_notes and runs_until, until which a
-- cancelled job may still be running. ended_with_dependency says that Rota has cancelled it because a job in its `after`
-- did not succeed, and null means false. Only such a job keeps expires_at and expires_s.
-- These triggers follow the table's rows:
--   shorten_tenant                                                   Lets a job end whose tenant would not fit an index.
--   job_failed, celery_job_ended                                     Count and report a job that has not succeeded.
--   rollup_insert, rollup_update, rollup_delete, rollup_truncate     Correct the statistics that have already been counted.
--   jobs_deleted, steps_follow, messages_follow, streams_follow,     Delete or reopen what belongs to a job that is deleted
--   update_dependencies, blocking_job_removed, pass_run_removed,     or retried.
--   job_rows_follow, versions_follow, facts_of_deleted_jobs
CREATE TABLE :"schema".ended_jobs (
    id              uuid        NOT NULL,
    run_after       timestamptz NOT NULL,
    created_at      timestamptz NOT NULL,
    started_at      timestamptz,
    heartbeat_at    timestamptz,
    finished_at     timestamptz NOT NULL,
    lease_epoch     bigint      NOT NULL,
    priority        integer     NOT NULL,
    tries           integer     NOT NULL,
    max_tries       integer,
    kind            text        NOT NULL,
    state           text        NOT NULL,
    place           text        NOT NULL,
    tenant          text,
    dedupe_key      text,
    dedupe_scope    text,
    leased_by       text,
    last_error      text,
    execution_id    text,
    trace           text,
    payload         jsonb       NOT NULL,
    progress        jsonb,
    result          jsonb,
    parent_id       uuid,
    batch_id        uuid,
    runs_until      timestamptz,
    timeout_s       double precision,
    compensates     boolean,  -- for a manual retry
    queue           text,
    order_key       text COLLATE "C",
    limit_key       text COLLATE "C",
    key_concurrency integer,
    key_rate_count  integer,
    key_rate_s      double precision,
    needs           text,
    tenant_from     uuid,
    baggage         text,
    payload_notes   text,
    received_notes  text,
    result_notes    text,
    progress_step   integer,
    replace_key     text,
    ended_with_dependency boolean DEFAULT false,
    expires_at      timestamptz,
    expires_s       double precision,
    again_progress  jsonb,
    deleted_newer_id uuid,  -- a newer job with its replace_key that has been deleted
    root_cause_id   uuid,  -- with ended_with_dependency: the job whose failure began that, and as long as which it is kept
    serial_key      text COLLATE "C",
    CONSTRAINT ended_jobs_pkey PRIMARY KEY (id)
) WITH (
    -- Rows are never updated; what retention removes is vacuumed by volume, not by a share of a long history.
    fillfactor = 100,
    autovacuum_vacuum_scale_factor = 0,
    autovacuum_vacuum_threshold = 50000,
    autovacuum_vacuum_insert_scale_factor = 0,
    autovacuum_vacuum_insert_threshold = 500000
);
-- Each statement parses the check anew, and one constant is faster than a list. NOT VALID matches an upgraded table.
ALTER TABLE :"schema".ended_jobs
    ADD CONSTRAINT ended_jobs_state CHECK (state = ANY ('{done,failed,cancelled,expired}')) NOT VALID;
-- Retention and the statistics read ended_jobs_age. The other indexes serve lists, searches and lookups.
CREATE INDEX ended_jobs_not_done ON :"schema".ended_jobs (state, id) WHERE state <> 'done';
CREATE INDEX ended_jobs_parent ON :"schema".ended_jobs (parent_id) WHERE parent_id IS NOT NULL;
CREATE INDEX ended_jobs_batch ON :"schema".ended_jobs (batch_id) WHERE batch_id IS NOT NULL;
CREATE INDEX ended_jobs_age ON :"schema".ended_jobs (finished_at);
CREATE INDEX ended_jobs_kind
    ON :"schema".ended_jobs (kind COLLATE "C", state COLLATE "C", (tenant IS NULL), id);
CREATE INDEX ended_jobs_tenant
    ON :"schema".ended_jobs (tenant COLLATE "C", kind COLLATE "C", state COLLATE "C", id) WHERE tenant IS NOT NULL;
CREATE INDEX ended_jobs_failed ON :"schema".ended_jobs (finished_at, id) WHERE state = 'failed';
CREATE INDEX ended_jobs_execution ON :"schema".ended_jobs (execution_id)
    WHERE execution_id IS NOT NULL AND place = 'worker';
CREATE INDEX ended_jobs_replace_key ON :"schema".ended_jobs (replace_key, id) WHERE replace_key IS NOT NULL;
