-- Start conditions: a job's queue, its deadline, its order key and the limits of its key.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN queue text,  -- null: the roles of its kind
    ADD COLUMN order_key text COLLATE "C",
    ADD COLUMN limit_key text COLLATE "C",
    ADD COLUMN key_concurrency integer,
    ADD COLUMN key_rate_count integer,
    ADD COLUMN key_rate_s double precision,
    ADD COLUMN expires_at timestamptz,  -- the deadline for its first start
    ADD COLUMN key_stage text,  -- the key that it is parked for (order, limit), or admitted; null: not examined yet
    ADD COLUMN parked_at timestamptz,  -- its run_after before it was parked
    ADD COLUMN has_turn boolean;  -- it holds its order key until it ends; null: no
ALTER TABLE :"schema".ended_jobs
    ADD COLUMN queue text,
    ADD COLUMN order_key text COLLATE "C",
    ADD COLUMN limit_key text COLLATE "C",
    ADD COLUMN key_concurrency integer,
    ADD COLUMN key_rate_count integer,
    ADD COLUMN key_rate_s double precision;
ALTER TABLE :"schema".batches
    ADD COLUMN then_conditions jsonb;  -- the argument of set_conditions

CREATE OR REPLACE VIEW :"schema".jobs AS
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           lease_until, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           NULL::timestamptz AS finished_at, NULL::jsonb AS result, progress, trace, place, execution_id,
           cancel_asked_at, parent_id, batch_id, timeout_s, compensation_asked_at,
           queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage
    FROM :"schema".open_jobs
    UNION ALL
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           NULL, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           finished_at, result, progress, trace, place, execution_id,
           NULL, parent_id, batch_id, timeout_s, NULL,
           queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, NULL, NULL
    FROM :"schema".ended_jobs;

-- The times at which admit_jobs must examine a key again, and what holds the key until then. Rows are only added and
-- deleted, so no completion waits for another.
CREATE TABLE :"schema".key_holds (
    id bigint GENERATED ALWAYS AS IDENTITY,
    until timestamptz NOT NULL,
    type text NOT NULL,  -- order or limit
    key text COLLATE "C",  -- null: every key of this type
    reason text,  -- failed; stopping (a cancelled job may still run); started (it counts against the rate); null: none
    job_id uuid,
    PRIMARY KEY (until, id)
) WITH (autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_cost_delay = 0);

-- Whether a due job's conditions let a worker claim it. The worker serves `queues` (null: all), and runs the kinds
-- `guests` only for the jobs that name one of these. It is inlined, and CASE keeps the planner from expecting few rows.
CREATE FUNCTION :"schema".may_start(job :"schema".open_jobs, at timestamptz, queues text[], guests text[])
    RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $function$
    SELECT CASE WHEN job.expires_at <= at AND job.started_at IS NULL THEN false
                WHEN job.key_stage IS NULL AND coalesce(job.order_key, job.limit_key) IS NOT NULL THEN false
                WHEN queues IS NULL THEN true
                WHEN job.queue IS NULL THEN job.kind <> ALL (guests)
                ELSE job.queue = ANY (queues) END
$function$;

-- When a worker next has to expire a job or examine a key, or null.
CREATE FUNCTION :"schema".conditions_due_at() RETURNS timestamptz
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    RETURN nullif(least(
        (SELECT h.until FROM :"schema".key_holds AS h ORDER BY h.until LIMIT 1),
        (SELECT o.run_after FROM :"schema".open_jobs AS o
         WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.state || '' = 'queued'
         ORDER BY o.run_after LIMIT 1),
        (SELECT o.expires_at FROM :"schema".open_jobs AS o
         WHERE o.expires_at IS NOT NULL AND o.started_at IS NULL AND o.state || '' = 'queued'
         ORDER BY o.expires_at LIMIT 1),
        '9999-01-01 00:00+00'), '9999-01-01 00:00+00');
END
$function$;

-- Validates the conditions of a job that this transaction has just enqueued, and stores them. They have the fields of
-- the class Conditions. A duplicate only extends the deadline of the job that stands in for it.
CREATE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $function$
DECLARE
    c       record;
    problem text;
    of_kind text;
BEGIN
    SELECT * INTO c FROM jsonb_to_record(conditions) AS given(
        queue text, expires_at timestamptz, expires_s double precision, order_key text, limit_key text,
        key_concurrency integer, key_rate_count integer, key_rate_s double precision);
    problem := CASE
        WHEN c.queue !~ '^[a-z0-9_.:@/-]{1,100}$' OR c.queue = 'all'
            THEN 'has an invalid queue: use 1 to 100 lowercase letters, digits and _ - . : @ /, but not all'
        WHEN c.expires_at IS NOT NULL AND c.expires_s IS NOT NULL THEN 'has both expires_at and expires_s: give one'
        WHEN c.expires_at NOT BETWEEN '0002-01-01 00:00+00' AND '9998-12-31 00:00+00'
            THEN 'has an expires_at outside the years 2 to 9998'
        WHEN c.expires_s NOT BETWEEN 0.001 AND 3155760000
            THEN 'has an expires_s outside 0.001 to 3155760000 (a hundred years)'
        WHEN length(c.order_key) NOT BETWEEN 1 AND 500 THEN 'needs an order_key of 1 to 500 characters'
        WHEN length(c.limit_key) NOT BETWEEN 1 AND 500 THEN 'needs a limit_key of 1 to 500 characters'
        WHEN (c.limit_key IS NULL) <> (coalesce(c.key_concurrency, c.key_rate_count) IS NULL)
            THEN 'needs a limit_key together with key_concurrency or key_rate_count'
        WHEN c.key_concurrency NOT BETWEEN 1 AND 100000 THEN 'has a key_concurrency outside 1 to 100000'
        WHEN (c.key_rate_count IS NULL) <> (c.key_rate_s IS NULL)
          OR c.key_rate_count NOT BETWEEN 1 AND 100000 OR c.key_rate_s NOT BETWEEN 1 AND 86400
            THEN 'needs a key_rate_count of 1 to 100000 together with a key_rate_s of 1 to 86400' END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: a job of this enqueue ' || problem;
    END IF;

    IF c.expires_s IS NOT NULL THEN
        SELECT least(greatest(coalesce(o.own_run_after, nullif(o.run_after, '9999-01-01 00:00+00')),
                              coalesce(at, clock_timestamp())) + make_interval(secs => c.expires_s),
                     '9998-12-31 00:00+00')
        INTO c.expires_at FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    END IF;
    IF created THEN
        UPDATE :"schema".open_jobs AS o
        SET queue = c.queue, expires_at = c.expires_at, order_key = c.order_key, limit_key = c.limit_key,
            key_concurrency = c.key_concurrency, key_rate_count = c.key_rate_count, key_rate_s = c.key_rate_s
        WHERE o.id = job_id
        RETURNING o.kind INTO of_kind;
        -- A worker that has muted the kind polls only its own queues.
        IF c.queue IS NOT NULL THEN
            PERFORM pg_notify(:'channel', of_kind) FROM :"schema".waiting AS w
            WHERE of_kind = ANY (w.muted) AND w.muted_until > clock_timestamp();
        END IF;
    ELSIF c.expires_at IS NOT NULL THEN
        -- Waiting for this lock would break the order in which an enqueue locks keys.
        UPDATE :"schema".open_jobs AS j SET expires_at = c.expires_at
        WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                      WHERE o.id = job_id AND (o.expires_at < c.expires_at AND o.started_at IS NULL) IS TRUE
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END
$function$;

-- The same for the child of a spawn. A repeated write of the step leaves the child alone.
CREATE FUNCTION :"schema".set_child_conditions(step :"schema".steps, conditions jsonb, at timestamptz)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $function$
BEGIN
    IF (SELECT o.order_key FROM :"schema".open_jobs AS o WHERE o.id = step.job_id) = conditions ->> 'order_key' THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: a child with the order_key of its parent could not start before the parent has ended';
    END IF;
    IF step.started_at = coalesce(at, now()) THEN
        PERFORM :"schema".set_conditions(step.child_id, step.result IS NULL, conditions, at);
    END IF;
END
$function$;

-- Adds one job with start conditions: enqueue_with('send', '{}', queue => 'urgent', expires_s => 60). The other
-- parameters are those of enqueue and enqueue_after.
CREATE FUNCTION :"schema".enqueue_with(
    kind text, payload jsonb DEFAULT '{}', queue text DEFAULT NULL, expires_at timestamptz DEFAULT NULL,
    expires_s double precision DEFAULT NULL, order_key text DEFAULT NULL, limit_key text DEFAULT NULL,
    key_concurrency integer DEFAULT NULL, key_rate_count integer DEFAULT NULL, key_rate_s double precision DEFAULT NULL,
    priority integer DEFAULT NULL, tenant text DEFAULT NULL, dedupe_key text DEFAULT NULL,
    dedupe_scope text DEFAULT NULL, run_after timestamptz DEFAULT NULL, delay_s double precision DEFAULT NULL,
    max_tries integer DEFAULT NULL, trace text DEFAULT NULL, parent_id uuid DEFAULT NULL,
    dedupe_window_s double precision DEFAULT NULL, timeout_s double precision DEFAULT NULL, after uuid[] DEFAULT NULL,
    if_failed text DEFAULT 'cancel', metadata jsonb DEFAULT NULL, OUT id uuid, OUT created boolean
) LANGUAGE plpgsql AS $function$
BEGIN
    IF jsonb_typeof(metadata) <> 'object' OR octet_length(metadata::text) > 8192 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: a job of this enqueue has invalid metadata: give a JSON object of at most 8 KiB';
    ELSIF metadata <> '{}' THEN
        trace := concat(trace, chr(10), metadata);
    END IF;
    IF after IS NULL THEN
        SELECT e.id, e.created INTO id, created FROM :"schema".enqueue(
            kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, trace,
            parent_id => parent_id, dedupe_window_s => dedupe_window_s, timeout_s => timeout_s) AS e;
    ELSE
        SELECT e.id, e.created INTO id, created FROM :"schema".enqueue_after(
            after, kind, payload, if_failed, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries,
            trace, parent_id => parent_id, dedupe_window_s => dedupe_window_s, timeout_s => timeout_s) AS e;
    END IF;
    PERFORM :"schema".set_conditions(id, created, jsonb_build_object(
        'queue', queue, 'expires_at', expires_at, 'expires_s', expires_s, 'order_key', order_key,
        'limit_key', limit_key, 'key_concurrency', key_concurrency, 'key_rate_count', key_rate_count,
        'key_rate_s', key_rate_s));
END
$function$;

-- Ends jobs that went well under their first lease and have nothing to say: no try, no result, no progress. These need
-- no join with what is given, so the primary key is walked once, in the order of the ids. It is a function for the
-- sake of its settings: by a bitmap, rows would be locked in the order of the heap, and meet a cancel in a deadlock.
-- Parameters: ids; holder (I3; null: whoever holds them); over_at: null for the database's clock.
-- Answers: refused: the ids that were not written; batches: those that the others belong to. Null stands for none.
CREATE OR REPLACE FUNCTION :"schema".succeed(ids uuid[], holder text, over_at timestamptz, OUT refused uuid[], OUT batches
    uuid[])
    RETURNS record LANGUAGE plpgsql SET enable_bitmapscan TO 'off' SET enable_seqscan TO 'off'
AS $function$
DECLARE
    written uuid[];
BEGIN
    WITH ended AS (
        DELETE FROM :"schema".open_jobs AS j
        WHERE j.id = ANY (ids) AND j.lease_epoch = 1 AND j.state || '' = 'leased'
          AND j.leased_by = coalesce(holder, j.leased_by)
        RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                  place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                  progress, parent_id, batch_id, timeout_s,
                  queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
             place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, parent_id, batch_id, timeout_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $function$;

-- Ends jobs with one commit for each. finish_each.sql describes the parameters.
CREATE OR REPLACE PROCEDURE :"schema".finish_each(IN ids uuid[], IN epochs bigint[], IN outcomes text[], IN errors text[], IN
    results jsonb[], IN moved jsonb[], IN over_at timestamptz, IN hows text[], IN held_by text, INOUT refused integer[]
    DEFAULT NULL, INOUT batches uuid[] DEFAULT NULL)
    LANGUAGE plpgsql
AS $procedure$
DECLARE
    bare  boolean := 1 = ALL (epochs) AND num_nonnulls(outcomes, errors, results, moved) = 0;
    usual boolean;
BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        IF bare THEN
            WITH ended AS (
                DELETE FROM :"schema".open_jobs AS j
                WHERE j.id = ids[n] AND j.lease_epoch = 1 AND j.state || '' = 'leased'
                  AND j.leased_by = coalesce(held_by, j.leased_by) AND j.batch_id IS NULL
                RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries,
                          kind, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace,
                          payload, progress, parent_id, timeout_s,
                          queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
            )
            INSERT INTO :"schema".ended_jobs
                (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                 place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                 progress, parent_id, timeout_s,
                 queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, finished_at, state)
            SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended;
            -- A job that belongs to a batch, or whose lease does not match, takes the general path below.
            IF FOUND THEN
                COMMIT;
                CONTINUE;
            END IF;
        END IF;
        WITH ended AS (
            DELETE FROM :"schema".open_jobs AS j
            WHERE j.id = ids[n] AND j.lease_epoch = epochs[n] AND j.state || '' = 'leased'
              AND j.leased_by = coalesce(held_by, j.leased_by)
            RETURNING j.*
        )
        INSERT INTO :"schema".ended_jobs AS e
            (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries,
             kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, result, parent_id, batch_id, timeout_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id, timeout_s,
               queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates
        FROM ended
        RETURNING e.lease_epoch = 1 AND e.state = 'done' AND e.batch_id IS NULL INTO usual;
        IF usual IS NOT TRUE THEN
            IF FOUND THEN
                INSERT INTO :"schema".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error)
                SELECT e.id, e.lease_epoch, e.started_at, e.heartbeat_at, e.finished_at, e.leased_by,
                       coalesce(hows[n], e.state), errors[n]
                FROM :"schema".ended_jobs AS e
                WHERE e.id = ids[n] AND e.started_at IS NOT NULL AND (e.lease_epoch > 1 OR e.state <> 'done');
                SELECT array_remove(batches || e.batch_id, NULL) INTO batches
                FROM :"schema".ended_jobs AS e WHERE e.id = ids[n];
            ELSE
                refused := refused || n;
            END IF;
        END IF;
        COMMIT;
    END LOOP;
END $procedure$;

-- Cancels those of these jobs whose `after` has a job that did not succeed, and lets those start that wait for none.
-- The row of the job serializes the transactions that end the last jobs of its `after`.
CREATE OR REPLACE FUNCTION :"schema".start_or_cancel_dependents(ids uuid[], clock timestamptz, at timestamptz)
    RETURNS void LANGUAGE plpgsql
AS $function$
DECLARE
    held  uuid[];
    kinds text[];
BEGIN
    held := ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (ids) AND o.own_run_after IS NOT NULL
                  ORDER BY o.id FOR NO KEY UPDATE);
    IF held = '{}' THEN
        RETURN;
    END IF;
    WITH failed AS MATERIALIZED (
        SELECT given.id, format('It was to run after %s, which ended as %s',
                                CASE WHEN d.other_tenant THEN 'a job of another tenant'
                                     ELSE format('job %s (%s)', d.awaited_id, d.kind) END, d.state) AS reason
        FROM unnest(held) AS given(id) CROSS JOIN LATERAL (
            SELECT d.awaited_id, d.kind, d.state, d.other_tenant FROM :"schema".dependencies AS d
            WHERE d.job_id = given.id AND d.cancels AND d.state <> 'done' ORDER BY d.position LIMIT 1
        ) AS d
    ), ended AS (
        DELETE FROM :"schema".open_jobs AS o USING failed WHERE o.id BETWEEN failed.id AND failed.id
        RETURNING o.*, failed.reason
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (id, run_after, created_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place,
             tenant, dedupe_key, dedupe_scope, last_error, trace, payload, parent_id, batch_id, timeout_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
        SELECT id, own_run_after, created_at, coalesce(at, greatest(now(), created_at)), lease_epoch, priority, tries,
               max_tries, kind, 'cancelled', place, tenant, dedupe_key, dedupe_scope, reason, trace, payload, parent_id,
               batch_id, timeout_s,
               queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
        FROM ended
    ), started AS (
        UPDATE :"schema".open_jobs AS o SET run_after = greatest(o.own_run_after, clock), own_run_after = NULL
        WHERE o.id = ANY (ARRAY(
            SELECT ready.id FROM (SELECT unnest(held) EXCEPT SELECT failed.id FROM failed) AS ready(id)
            WHERE NOT :"schema".has_open_dependency(ready.id, '')))
        RETURNING o.kind, o.run_after
    )
    SELECT array_agg(DISTINCT started.kind) INTO kinds FROM started WHERE started.run_after <= clock;
    IF kinds IS NOT NULL THEN
        PERFORM :"schema".wake(kinds, clock);
    END IF;
END
$function$;

-- The first `most` due jobs of a kind that name no queue, in the order of claims. An empty tenant becomes null.
CREATE OR REPLACE FUNCTION :"schema".first_due(of_kind text, most bigint)
    RETURNS TABLE(id uuid, tenant text) LANGUAGE sql STABLE
AS $function$
    SELECT due.id, nullif(due.tenant, '')
    FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
        SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
          AND o.run_after <= statement_timestamp() AND :"schema".may_start(o, statement_timestamp(), '{}', '{}')
        ORDER BY o.run_after, o.id LIMIT most
    ) AS due
    LIMIT most
$function$;

-- Counts the due jobs of one tenant in a kind, up to `most`.
-- BETWEEN keeps the tenant in the ORDER BY, which only open_jobs_turn provides. With =, the planner may filter
-- open_jobs_next instead if one tenant has most of the jobs.
CREATE OR REPLACE FUNCTION :"schema".count_due_of_tenant(of_kind text, of_tenant text, most bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    level bigint := 2147483648;
    first timestamptz;
    jobs  bigint := 0;
BEGIN
    WHILE jobs < most LOOP
        SELECT o.priority, o.run_after INTO level, first FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
          AND o.tenant COLLATE "C" BETWEEN of_tenant AND of_tenant AND o.priority <= level - 1
        ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT 1;
        EXIT WHEN NOT FOUND;
        CONTINUE WHEN first > statement_timestamp();
        SELECT jobs + count(*) INTO jobs
        FROM (SELECT o.priority, o.run_after FROM :"schema".open_jobs AS o
              WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                AND o.tenant COLLATE "C" BETWEEN of_tenant AND of_tenant AND o.priority <= level
                AND :"schema".may_start(o, statement_timestamp(), '{}', '{}')
              ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT most - jobs) AS next
        WHERE next.priority = level AND next.run_after <= statement_timestamp();
    END LOOP;
    RETURN jobs;
END
$function$;

-- Returns how many worker processes of a role it takes to run all jobs that demand counts at once, up to `cap`:
-- SELECT workers_needed(role => 'media'). Like demand, it needs no access to the jobs and works on a standby.
CREATE OR REPLACE FUNCTION :"schema".workers_needed(role text DEFAULT NULL, cap integer DEFAULT NULL)
    RETURNS integer LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET
        enable_seqscan TO 'off' SET enable_bitmapscan TO 'off' SET jit TO 'off' SET enable_sort TO 'off' SET
        enable_incremental_sort TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_variable
DECLARE
    default_limit CONSTANT integer := 10;
    wanted text[] := :"schema".role_names(role);
    worker :"schema".role_capacities;
    leased jsonb;
    pool   record;
    spare  bigint;
    jobs   numeric;
    needed integer := 1;
BEGIN
    cap := coalesce(cap, 100);
    IF cap < 1 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: invalid cap %s: use 1 or more, or null for 100', cap);
    END IF;
    IF :"schema".demand(role => role, cap => 1) = 0 THEN
        RETURN 0;
    END IF;

    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT c.* INTO worker
        FROM (SELECT s.role, s.kinds, s.facts FROM :"schema".servers AS s
              WHERE s.seen_at >= statement_timestamp() - interval '60 seconds' AND NOT s.draining
                AND :"schema".role_names(s.role) = wanted
              ORDER BY s.started_at DESC LIMIT 1) AS newest
        CROSS JOIN :"schema".reported_capacity(newest.role, newest.kinds, newest.facts) AS c;
    END IF;
    IF worker.roles IS NULL THEN
        SELECT c.* INTO worker FROM :"schema".role_capacities AS c WHERE c.roles = wanted;
    END IF;
    SELECT jsonb_object_agg(t.kind, t.jobs) INTO leased
    FROM (SELECT o.kind, count(*) AS jobs FROM :"schema".open_jobs AS o
          WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind) AS t;

    -- Each limit of a worker is a pool of slots for some kinds. The pool that needs the most workers decides.
    FOR pool IN
        SELECT NULL::text[] AS kinds, default_limit AS slots WHERE worker.roles IS NULL
        UNION ALL SELECT worker.concurrency_kinds, worker.concurrency
        UNION ALL SELECT worker.cpu_kinds, worker.cpus
        UNION ALL SELECT ARRAY[k.key], k.value::integer FROM jsonb_each_text(worker.kinds) AS k
    LOOP
        EXIT WHEN needed = cap;
        CONTINUE WHEN coalesce(pool.slots, 0) = 0;
        IF cardinality(pool.kinds) = 1 THEN
            -- Most kinds fit even if all their due jobs could start, which is much cheaper to find out.
            spare := needed::bigint * pool.slots - coalesce((leased ->> pool.kinds[1])::bigint, 0);
            CONTINUE WHEN spare >= (SELECT count(*) FROM :"schema".first_due(pool.kinds[1], greatest(spare + 1, 0)))
                + :"schema".count_in_queues(pool.kinds[1], nullif(wanted, '{all}'), greatest(spare + 1, 0), '{}', NULL);
        END IF;
        jobs := :"schema".demand(pool.kinds, role, least(cap::bigint * pool.slots, 2147483647)::integer);
        needed := greatest(needed, ceil(jobs / pool.slots));
    END LOOP;
    RETURN needed;
END
$function$;

-- Like count_startable, for the jobs that name one of these queues (null: any).
CREATE FUNCTION :"schema".count_in_queues(of_kind text, queues text[], room bigint, allowed jsonb, tenant_limit bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE AS $function$
BEGIN
    RETURN least(room, (
        SELECT coalesce(sum(head.jobs), 0) FROM (
            SELECT least(count(*), CASE WHEN due.tenant <> ''
                                        THEN coalesce((allowed ->> due.tenant)::bigint, tenant_limit) END) AS jobs
            FROM (SELECT o.tenant FROM unnest(coalesce(queues, '{NULL}')) AS q(name) CROSS JOIN LATERAL (
                      SELECT o.tenant FROM :"schema".open_jobs AS o
                      WHERE o.state = 'queued' AND o.kind = of_kind AND o.queue IS NOT NULL
                        AND o.queue COLLATE "C" BETWEEN coalesce(q.name, '') AND coalesce(q.name, '~')
                        AND o.run_after <= statement_timestamp() AND :"schema".may_start(o, statement_timestamp(), NULL, NULL)
                        AND (allowed ->> o.tenant) IS DISTINCT FROM '0' OFFSET 0) AS o
                  LIMIT room + CASE WHEN tenant_limit IS NULL THEN 0 ELSE 1000 END) AS due
            GROUP BY due.tenant) AS head));
END
$function$;

-- Roles get the access to key_holds that they have to the starts of rate limits.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role, a.privilege_type
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'starts'
          AND a.grantee <> c.relowner AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON :"schema".key_holds TO %s', given.privilege_type, given.role);
    END LOOP;
END $$;
