-- One function adds jobs with all their options. The public functions convert their arguments and call it.
-- oldest program: 23

-- A job to be added, without its payload. Programs send it as JSON, so a further attribute breaks no running program.
CREATE TYPE :"schema".new_job AS (
    kind text, priority integer, tenant text, dedupe_key text, dedupe_scope text, dedupe_window_s double precision,
    run_after timestamptz, delay_s double precision, max_tries integer, trace text, place text, execution_id text,
    parent_id uuid, batch_id uuid, timeout_s double precision, after uuid[], if_failed text, needs text,
    tenant_from uuid, baggage text, expires_at timestamptz, expires_s double precision,
    queue text, order_key text, limit_key text, key_concurrency integer, key_rate_count integer,
    key_rate_s double precision
);

-- Raises an error if one of the options that job_ok does not know is invalid.
CREATE FUNCTION :"schema".check_options(c :"schema".new_job) RETURNS void LANGUAGE plpgsql AS $function$
DECLARE
    problem text;
BEGIN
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
END
$function$;

-- The deadline of a job that is due at this time. A duration does not begin in the past.
CREATE FUNCTION :"schema".deadline(expires_at timestamptz, expires_s double precision, due timestamptz, at timestamptz)
    RETURNS timestamptz LANGUAGE sql AS $function$
    SELECT CASE WHEN expires_s IS NULL THEN expires_at ELSE least(
        greatest(nullif(due, '9999-01-01 00:00+00'), coalesce(at, clock_timestamp())) + make_interval(secs => expires_s),
        '9998-12-31 00:00+00') END
$function$;

-- Notifies the workers of jobs that name a queue, because a worker that has muted a kind polls only its own queues.
CREATE FUNCTION :"schema".wake_queues(kinds text[]) RETURNS void LANGUAGE plpgsql STRICT AS $function$
BEGIN
    PERFORM pg_notify(:'channel', kind) FROM :"schema".waiting AS w CROSS JOIN unnest(w.muted) AS kind
    WHERE kind = ANY (wake_queues.kinds) AND w.muted_until > clock_timestamp();
END
$function$;

-- A duplicate extends the deadline of the job that stands in for it. It also passes on its needs, because it may have
-- replaced the payload. Waiting for the job's lock would break the order in which an enqueue locks keys.
CREATE FUNCTION :"schema".extend_job(job_id uuid, duplicate :"schema".new_job, at timestamptz)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $function$
DECLARE
    later timestamptz;
BEGIN
    IF duplicate.needs IS NOT NULL THEN
        UPDATE :"schema".open_jobs AS j SET needs = duplicate.needs
        WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                      WHERE o.id = job_id AND o.needs IS NULL AND o.state || '' = 'queued'
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
    SELECT :"schema".deadline(duplicate.expires_at, duplicate.expires_s, coalesce(o.own_run_after, o.run_after), at)
    INTO later FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    IF later IS NOT NULL THEN
        UPDATE :"schema".open_jobs AS j SET expires_at = later
        WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                      WHERE o.id = job_id AND (o.expires_at < later AND o.started_at IS NULL) IS TRUE
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END
$function$;

-- Raises an error unless job number after_numbers[n] of an enqueue can wait for the job after_ids[n].
CREATE FUNCTION :"schema".check_after(after_numbers integer[], after_ids uuid[], if_failed text[], job_count integer)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    problem text;
BEGIN
    SELECT format('job %s of this enqueue %s', p.number, p.text) INTO problem
    FROM (
        SELECT f.number, format('has if_failed %L: use cancel or run', f.rule) AS text
        FROM unnest(if_failed) WITH ORDINALITY AS f(rule, number) WHERE f.rule NOT IN ('cancel', 'run')
        UNION ALL
        -- The limit is AFTER_MAX of rota.queue.after.
        SELECT a.number, CASE WHEN count(*) > 10000 THEN 'is to run after more than 10000 jobs'
                              WHEN count(a.id) < count(*) THEN 'has a null among the jobs to run after'
                              WHEN (a.number BETWEEN 1 AND job_count) IS NOT TRUE
                                  THEN 'is in after_numbers, but there is no such job' END
        FROM unnest(after_numbers, after_ids) AS a(number, id) GROUP BY a.number
        UNION ALL
        SELECT a.number, format('is to run after the job %s, which does not exist in this database', a.id)
        FROM unnest(after_numbers, after_ids) AS a(number, id) WHERE NOT :"schema".job_exists(a.id) AND a.id IS NOT NULL
    ) AS p
    WHERE p.text IS NOT NULL ORDER BY p.number LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: ' || problem;
    END IF;
END
$function$;

-- Makes the new jobs among `ids` wait for those jobs.
CREATE FUNCTION :"schema".hold_after(after_numbers integer[], after_ids uuid[], if_failed text[], ids uuid[], are_new boolean[])
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    UPDATE :"schema".open_jobs AS o SET own_run_after = o.run_after, run_after = '9999-01-01 00:00+00'
    WHERE o.id = ANY (ARRAY(SELECT DISTINCT ids[n] FROM unnest(after_numbers) AS n WHERE are_new[n]));

    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, cancels)
    SELECT ids[a.number], a.id, row_number() OVER (PARTITION BY a.number ORDER BY min(a.n)), 'after',
           if_failed[a.number] IS DISTINCT FROM 'run'
    FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS a(number, id, n)
    WHERE are_new[a.number] GROUP BY a.number, a.id;
END
$function$;

-- Adds jobs inside the caller's transaction. Rows in the same order: number (from 1), id, created; created is false
-- when another job holds the key, and id is then that job's. An insert that meets an uncommitted duplicate waits for its
-- transaction. The scopes replace, merge and debounce are stored as queued: they say what becomes of the job that holds
-- the key. Lock order: by the bytes of the key, then by the name of the stored scope, as in rota.queue.key_order.
CREATE FUNCTION :"schema".add_jobs(jobs :"schema".new_job[], payloads jsonb[], at timestamptz)
    RETURNS TABLE (number integer, id uuid, created boolean)
    LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $function$
#variable_conflict use_column
DECLARE
    clock         timestamptz := coalesce(at, now());
    us            bigint := extract(epoch FROM coalesce(at, clock_timestamp())) * 1000000;
    tail          text := :"schema".uuid_v7_tail();
    new_ids       uuid[];
    holders       uuid[];
    given         :"schema".new_job;
    due_kinds     text[];
    routed_kinds  text[];
    awaited       uuid;
    after_numbers integer[];
    after_ids     uuid[];
    if_failed     text[];
    unkeyed       bigint := 0;
    job           record;
    holder        uuid;
    stored        jsonb;
BEGIN
    FOR n IN 1 .. cardinality(jobs) LOOP
        given := jobs[n];
        -- uuid_v7_head, inlined.
        new_ids[n] := lpad(to_hex(((us + n) / 1000) << 16 | 28672 | ((us + n) % 1000) * 4096 / 1000), 16, '0') || tail;
        IF (given.run_after IS NULL OR given.run_after <= clock) AND coalesce(given.delay_s, 0) = 0 THEN
            due_kinds := array_append(due_kinds, given.kind);
        END IF;
        CONTINUE WHEN num_nonnulls(
            given.timeout_s, given.after, given.expires_at, given.expires_s, given.queue, given.order_key,
            given.limit_key, given.key_concurrency, given.key_rate_count, given.key_rate_s) = 0;
        PERFORM :"schema".check_timeout(n, given.timeout_s), :"schema".check_options(given);
        IF given.queue IS NOT NULL THEN
            routed_kinds := array_append(routed_kinds, given.kind);
        END IF;
        IF given.after IS NOT NULL THEN
            IF if_failed IS NULL THEN
                if_failed := ARRAY(SELECT j.if_failed FROM unnest(jobs) AS j);
            END IF;
            FOREACH awaited IN ARRAY given.after LOOP
                after_numbers := array_append(after_numbers, n);
                after_ids := array_append(after_ids, awaited);
            END LOOP;
        END IF;
    END LOOP;
    holders := new_ids;
    IF if_failed IS NOT NULL THEN
        PERFORM :"schema".check_after(after_numbers, after_ids, if_failed, cardinality(jobs));
    END IF;

    -- Jobs without a key wait for nobody, so they are added in one statement.
    IF cardinality(jobs) > 1 OR given.dedupe_key IS NULL THEN
        INSERT INTO :"schema".open_jobs
            (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
             execution_id, parent_id, batch_id, created_at, timeout_s, needs, tenant_from, expires_at,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant, j.dedupe_key,
               NULL, due, j.max_tries, j.trace, coalesce(j.place, 'worker'),
               j.execution_id, j.parent_id, j.batch_id, clock, j.timeout_s, j.needs,
               j.tenant_from, :"schema".deadline(j.expires_at, j.expires_s, due, at),
               j.queue, j.order_key, j.limit_key, j.key_concurrency, j.key_rate_count,
               j.key_rate_s
        FROM unnest(new_ids, payloads, jobs) AS j(id, payload)
        CROSS JOIN LATERAL (SELECT coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0)))) AS start(due)
        WHERE j.dedupe_key IS NULL AND :"schema".job_ok(
            j.kind, j.payload, j.dedupe_key, j.dedupe_scope, j.run_after, j.delay_s, j.max_tries, j.place, j.dedupe_window_s);
        GET DIAGNOSTICS unkeyed = ROW_COUNT;
    END IF;

    IF unkeyed < cardinality(jobs) THEN
        -- The first invalid job, if there is one, sorts before all others and ends the call.
        FOR job IN
            SELECT j.*, checked.*
            FROM unnest(new_ids, payloads, jobs) WITH ORDINALITY AS j(id, payload)
            CROSS JOIN LATERAL (
                SELECT :"schema".job_ok(j.kind, j.payload, j.dedupe_key, j.dedupe_scope, j.run_after, j.delay_s,
                                        j.max_tries, j.place, j.dedupe_window_s) IS TRUE AS valid,
                       CASE WHEN j.dedupe_scope IN ('replace', 'merge', 'debounce') THEN 'queued' ELSE j.dedupe_scope END
                           AS stored_scope
            ) AS checked
            WHERE j.id IS NOT NULL AND (j.dedupe_key IS NOT NULL OR NOT checked.valid)
            ORDER BY CASE WHEN NOT checked.valid THEN j.ordinality END NULLS LAST,
                     j.dedupe_key COLLATE "C", checked.stored_scope COLLATE "C", j.ordinality
        LOOP
            IF NOT job.valid THEN
                PERFORM :"schema".refuse_job(job.ordinality, job.kind, job.payload, job.dedupe_key, job.dedupe_scope, job.run_after,
                                             job.delay_s, job.max_tries, job.place, job.dedupe_window_s);
            END IF;
            job.run_after := coalesce(job.run_after, clock + make_interval(secs => coalesce(job.delay_s, 0)));

            IF job.dedupe_scope <> job.stored_scope THEN
                INSERT INTO :"schema".open_jobs AS o
                    (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                     execution_id, parent_id, batch_id, created_at, timeout_s, needs, tenant_from, expires_at,
                     queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
                VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.dedupe_key,
                        'queued', job.run_after, job.max_tries, job.trace, coalesce(job.place, 'worker'),
                        job.execution_id, job.parent_id, job.batch_id, clock, job.timeout_s, job.needs,
                        job.tenant_from, :"schema".deadline(job.expires_at, job.expires_s, job.run_after, at),
                        job.queue, job.order_key, job.limit_key, job.key_concurrency, job.key_rate_count,
                        job.key_rate_s)
                ON CONFLICT (dedupe_key) WHERE dedupe_scope = 'queued' AND state = 'queued' DO UPDATE
                SET payload = CASE job.dedupe_scope WHEN 'merge' THEN :"schema".merged(o.payload, EXCLUDED.payload)
                                             ELSE EXCLUDED.payload END,
                    -- The users of a tenant can read and cancel its jobs, so a job with another's data has none.
                    tenant = CASE WHEN o.tenant = EXCLUDED.tenant THEN o.tenant END,
                    priority = greatest(o.priority, EXCLUDED.priority),
                    -- least() ignores a null: a debounce without a bound.
                    run_after = CASE job.dedupe_scope
                        WHEN 'debounce'
                            THEN least(EXCLUDED.run_after, o.created_at + make_interval(secs => job.dedupe_window_s))
                        ELSE least(o.run_after, EXCLUDED.run_after) END,
                    tries = 0,
                    last_error = NULL
                RETURNING o.id, o.payload INTO holder, stored;
                IF pg_column_size(stored) > 33554432 THEN
                    PERFORM :"schema".refuse_job(job.ordinality, job.kind, stored, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
                END IF;
                holders[job.ordinality] := holder;
                CONTINUE;
            END IF;

            -- A holder may end between the conflict and the lookup. The same key is then tried again, before any later
            -- key is taken.
            LOOP
                IF job.dedupe_scope = 'forever' THEN
                    INSERT INTO :"schema".forever_keys (dedupe_key, job_id, created_at)
                    VALUES (job.dedupe_key, job.id, clock)
                    ON CONFLICT DO NOTHING;
                ELSIF job.dedupe_scope = 'throttle' THEN
                    INSERT INTO :"schema".throttle_keys AS t (dedupe_key, job_id, until)
                    VALUES (job.dedupe_key, job.id, clock + make_interval(secs => job.dedupe_window_s))
                    ON CONFLICT (dedupe_key) DO UPDATE SET job_id = EXCLUDED.job_id, until = EXCLUDED.until
                    WHERE t.until <= clock;
                END IF;
                IF job.dedupe_scope IN ('open', 'queued') OR FOUND THEN
                    INSERT INTO :"schema".open_jobs
                        (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                         execution_id, parent_id, batch_id, created_at, timeout_s, needs, tenant_from, expires_at,
                         queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
                    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.dedupe_key,
                            job.dedupe_scope, job.run_after, job.max_tries, job.trace, coalesce(job.place, 'worker'),
                            job.execution_id, job.parent_id, job.batch_id, clock, job.timeout_s, job.needs,
                            job.tenant_from, :"schema".deadline(job.expires_at, job.expires_s, job.run_after, at),
                            job.queue, job.order_key, job.limit_key, job.key_concurrency, job.key_rate_count,
                            job.key_rate_s)
                    ON CONFLICT DO NOTHING;
                    EXIT WHEN FOUND;
                END IF;
                holder := :"schema".key_holder(job.dedupe_key, job.dedupe_scope);
                IF holder IS NOT NULL THEN
                    IF job.tenant IS NOT NULL THEN
                        PERFORM :"schema".share_job(holder, job.tenant);
                    END IF;
                    holders[job.ordinality] := holder;
                    EXIT;
                END IF;
            END LOOP;
        END LOOP;
    END IF;

    IF after_ids IS NOT NULL THEN
        PERFORM :"schema".hold_after(after_numbers, after_ids, if_failed, holders,
                                     ARRAY(SELECT j.id = j.holder FROM unnest(new_ids, holders) AS j(id, holder)));
    END IF;
    PERFORM :"schema".wake(due_kinds, clock), :"schema".wake_queues(routed_kinds);
    FOR n IN 1 .. cardinality(jobs) LOOP
        number := n;
        id := holders[n];
        created := id = new_ids[n];
        IF NOT created AND num_nonnulls(jobs[n].needs, jobs[n].expires_at, jobs[n].expires_s) > 0 THEN
            PERFORM :"schema".extend_job(id, jobs[n], at);
        END IF;
        RETURN NEXT;
    END LOOP;
END
$function$;

-- Adds one job, which is a new_job as JSON. The function enqueue is faster for the options that it has.
CREATE FUNCTION :"schema".add_job(options jsonb, payload jsonb, at timestamptz, OUT id uuid, OUT created boolean)
    LANGUAGE plpgsql AS $function$
DECLARE
    job :"schema".new_job := jsonb_populate_record(NULL:::"schema".new_job, options);
BEGIN
    IF jsonb_strip_nulls(options) - '{kind,priority,tenant,max_tries,trace,parent_id,timeout_s}'::text[] = '{}' THEN
        SELECT e.id, e.created INTO id, created FROM :"schema".enqueue(
            job.kind, payload, job.priority, job.tenant, max_tries => job.max_tries, trace => job.trace,
            parent_id => job.parent_id, timeout_s => job.timeout_s, at => at) AS e;
    ELSE
        SELECT e.id, e.created INTO id, created FROM :"schema".add_jobs(ARRAY[job], ARRAY[payload], at) AS e;
    END IF;
END
$function$;

-- Adds a child job, unless its step is already stored, and returns the step. The child's key may be held by an open
-- transaction, and the timeout keeps that from delaying other steps for long. The step's result is false if the child
-- is an existing job.
CREATE FUNCTION :"schema".add_child(
    of_job uuid, of_epoch bigint, of_name text, of_number integer, options jsonb, payload jsonb, at timestamptz)
    RETURNS :"schema".steps LANGUAGE plpgsql SET lock_timeout TO '500ms' SET enable_seqscan TO 'off' SET jit TO 'off'
AS $function$
DECLARE
    clock  timestamptz := coalesce(at, now());
    child  record;
    stored :"schema".steps;
BEGIN
    IF options ? 'order_key' THEN
        IF (SELECT o.order_key FROM :"schema".open_jobs AS o WHERE o.id = of_job) = options ->> 'order_key' THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
                MESSAGE = 'rota: a child with the order_key of its parent could not start before the parent has ended';
        END IF;
    END IF;
    IF NOT :"schema".begin_step(of_job, of_epoch, of_name, of_number, 'spawn', clock) THEN
        SELECT s.* INTO stored FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
        RETURN stored;
    END IF;
    child := :"schema".add_job(options || jsonb_build_object('parent_id', of_job), payload, at);
    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, step)
    VALUES (of_job, child.id, 1, 'spawn', of_name);
    UPDATE :"schema".steps AS s
    SET state = 'done', ended_at = clock, child_id = child.id, result = CASE WHEN NOT child.created THEN 'false' END
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO stored;
    RETURN stored;
END
$function$;

-- Running programs need these. They have only the privileges of their caller.
GRANT EXECUTE ON FUNCTION :"schema".check_options, :"schema".deadline, :"schema".wake_queues, :"schema".extend_job,
    :"schema".check_after, :"schema".hold_after, :"schema".add_jobs, :"schema".add_job, :"schema".add_child TO PUBLIC;

-- Adds jobs like add_jobs: element n of each array is job n. A null array means the default for all of its jobs.
CREATE OR REPLACE FUNCTION :"schema".enqueue_many(kinds text[], payloads jsonb[], priorities integer[] DEFAULT NULL, tenants
    text[] DEFAULT NULL, dedupe_keys text[] DEFAULT NULL, dedupe_scopes text[] DEFAULT NULL, run_afters timestamptz[]
    DEFAULT NULL, delays_s double precision[] DEFAULT NULL, max_tries integer[] DEFAULT NULL, traces text[] DEFAULT
    NULL, places text[] DEFAULT NULL, execution_ids text[] DEFAULT NULL, parent_ids uuid[] DEFAULT NULL, batch_ids
    uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL, at timestamptz DEFAULT NULL, timeouts_s
    double precision[] DEFAULT NULL)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
AS $function$
BEGIN
    RETURN QUERY SELECT * FROM :"schema".add_jobs(ARRAY(
        -- The nulls are the attributes from after to key_rate_s.
        SELECT ROW(j.*, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL):::"schema".new_job
        FROM unnest(kinds, priorities, tenants, dedupe_keys, dedupe_scopes, dedupe_windows_s, run_afters, delays_s,
                    max_tries, traces, places, execution_ids, parent_ids, batch_ids, timeouts_s) AS j
        LIMIT coalesce(cardinality(kinds), 0)), payloads, at);
END
$function$;

CREATE OR REPLACE FUNCTION :"schema".enqueue_many_after(after_numbers integer[], after_ids uuid[], kinds text[], payloads
    jsonb[], if_failed text[] DEFAULT NULL, priorities integer[] DEFAULT NULL, tenants text[] DEFAULT NULL, dedupe_keys
    text[] DEFAULT NULL, dedupe_scopes text[] DEFAULT NULL, run_afters timestamptz[] DEFAULT NULL, delays_s double
    precision[] DEFAULT NULL, max_tries integer[] DEFAULT NULL, traces text[] DEFAULT NULL, parent_ids uuid[] DEFAULT
    NULL, batch_ids uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL, timeouts_s double precision[]
    DEFAULT NULL, at timestamptz DEFAULT NULL)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql SET enable_seqscan TO 'off' SET jit TO
        'off'
AS $function$
#variable_conflict use_column
DECLARE
    ids     uuid[];
    are_new boolean[];
BEGIN
    PERFORM :"schema".check_after(after_numbers, after_ids, if_failed, cardinality(kinds));
    SELECT array_agg(job.id ORDER BY job.number), array_agg(job.created ORDER BY job.number) INTO ids, are_new
    FROM :"schema".enqueue_many(
        kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters, delays_s,
        enqueue_many_after.max_tries, traces, NULL, NULL, parent_ids, batch_ids, dedupe_windows_s, at, timeouts_s
    ) AS job;
    PERFORM :"schema".hold_after(after_numbers, after_ids, if_failed, ids, are_new);
    RETURN QUERY SELECT j.n::integer, j.id, j.is_new FROM unnest(ids, are_new) WITH ORDINALITY AS j(id, is_new, n);
END
$function$;

CREATE OR REPLACE FUNCTION :"schema".enqueue_with(kind text, payload jsonb DEFAULT '{}'::jsonb, queue text DEFAULT NULL,
    expires_at timestamptz DEFAULT NULL, expires_s double precision DEFAULT NULL, order_key text DEFAULT NULL, limit_key
    text DEFAULT NULL, key_concurrency integer DEFAULT NULL, key_rate_count integer DEFAULT NULL, key_rate_s double
    precision DEFAULT NULL, priority integer DEFAULT NULL, tenant text DEFAULT NULL, dedupe_key text DEFAULT NULL,
    dedupe_scope text DEFAULT NULL, run_after timestamptz DEFAULT NULL, delay_s double precision DEFAULT NULL, max_tries
    integer DEFAULT NULL, trace text DEFAULT NULL, parent_id uuid DEFAULT NULL, dedupe_window_s double precision DEFAULT
    NULL, timeout_s double precision DEFAULT NULL, after uuid[] DEFAULT NULL, if_failed text DEFAULT 'cancel'::text,
    metadata jsonb DEFAULT NULL, OUT id uuid, OUT created boolean)
    RETURNS record LANGUAGE plpgsql
AS $function$
BEGIN
    IF jsonb_typeof(metadata) <> 'object' OR octet_length(metadata::text) > 8192 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: a job of this enqueue has invalid metadata: give a JSON object of at most 8 KiB';
    ELSIF metadata <> '{}' THEN
        trace := concat(trace, chr(10), metadata);
    END IF;
    IF dedupe_key IS NOT NULL THEN
        dedupe_scope := coalesce(dedupe_scope, 'open');
    END IF;
    SELECT e.id, e.created INTO id, created
    FROM (SELECT kind, queue, expires_at, expires_s, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s,
                 priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, trace, parent_id,
                 dedupe_window_s, timeout_s, after, if_failed) AS job
    CROSS JOIN :"schema".add_job(to_jsonb(job), payload, NULL) AS e;
END
$function$;

-- add_child for the workers of Rota 0.2.0 and 0.3.0.
CREATE OR REPLACE FUNCTION :"schema".write_spawn(of_job uuid, of_epoch bigint, of_name text, of_number integer, kind text,
    payload jsonb, priority integer, tenant text, dedupe_key text, dedupe_scope text, run_after timestamptz, delay_s
    double precision, max_tries integer, trace text, dedupe_window_s double precision, timeout_s double precision, after
    uuid[], if_failed text, at timestamptz)
    RETURNS :"schema".steps LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN :"schema".add_child(of_job, of_epoch, of_name, of_number, (
        SELECT to_jsonb(job) FROM (SELECT kind, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries,
                                          trace, dedupe_window_s, timeout_s, after, if_failed) AS job), payload, at);
END
$function$;

-- Stores the start conditions of a job that this transaction has just enqueued without them, as Rota 0.3.0 does.
CREATE OR REPLACE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT
    NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan TO 'off'
AS $function$
DECLARE
    c       :"schema".new_job := jsonb_populate_record(NULL:::"schema".new_job, conditions);
    of_kind text;
BEGIN
    PERFORM :"schema".check_options(c);
    IF created IS NOT TRUE THEN
        PERFORM :"schema".extend_job(job_id, c, at);
        RETURN;
    END IF;
    UPDATE :"schema".open_jobs AS o
    SET needs = coalesce(c.needs, o.needs), tenant_from = coalesce(c.tenant_from, o.tenant_from),
        expires_at = :"schema".deadline(c.expires_at, c.expires_s, coalesce(o.own_run_after, o.run_after), at),
        queue = c.queue, order_key = c.order_key, limit_key = c.limit_key, key_concurrency = c.key_concurrency,
        key_rate_count = c.key_rate_count, key_rate_s = c.key_rate_s
    WHERE o.id = job_id
    RETURNING o.kind INTO of_kind;
    IF c.queue IS NOT NULL THEN
        PERFORM :"schema".wake_queues(ARRAY[of_kind]);
    END IF;
END
$function$;
