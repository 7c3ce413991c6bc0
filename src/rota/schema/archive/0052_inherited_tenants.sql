-- A job that tenants share belongs to none of them, and an inherited tenant never blocks a job for good.
-- The functions also learn the columns of the previous migration.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN tenant_from     uuid,    -- the job whose tenant it inherited, or the ancestor that has paused the tenant
    ADD COLUMN baggage         text,    -- the W3C Baggage of the enqueue
    ADD COLUMN awaited_results uuid[];  -- with a tenant_limit: the jobs for which its handler has called app.result
ALTER TABLE :"schema".ended_jobs ADD COLUMN tenant_from uuid, ADD COLUMN baggage text;
ALTER TABLE :"schema".pauses
    ADD COLUMN job_ids uuid[];  -- the tenant's jobs that have paused it: see passes_pause in fragments.sql

-- A queued job that also stands in for another tenant's duplicate loses a tenant that it has only inherited.
CREATE FUNCTION :"schema".share_job(job_id uuid, with_tenant text) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off AS $function$
BEGIN
    IF (SELECT o.tenant <> with_tenant AND o.tenant_from IS NOT NULL FROM :"schema".open_jobs AS o WHERE o.id = job_id) THEN
        UPDATE :"schema".open_jobs AS j SET tenant = NULL
        WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = job_id AND o.state || '' = 'queued'
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END
$function$;
-- Running producers need it. It has only the privileges of its caller.
GRANT EXECUTE ON FUNCTION :"schema".share_job TO PUBLIC;

-- The job that this one descends from, if it has paused their tenant. Claims return it, for the next generation.
CREATE FUNCTION :"schema".pausing_job(tenant_from uuid) RETURNS uuid LANGUAGE plpgsql STABLE STRICT AS $function$
BEGIN
    RETURN (SELECT tenant_from FROM :"schema".pauses AS p WHERE tenant_from = ANY (p.job_ids) LIMIT 1);
END
$function$;

-- The jobs whose pauses have no end time. As a function, it costs nothing in a claim that meets no paused tenant.
CREATE FUNCTION :"schema".pausing_jobs() RETURNS uuid[] LANGUAGE plpgsql STABLE AS $function$
BEGIN
    RETURN ARRAY(SELECT unnest(p.job_ids) FROM :"schema".pauses AS p WHERE p.until IS NULL);
END
$function$;
GRANT EXECUTE ON FUNCTION :"schema".pausing_job, :"schema".pausing_jobs TO PUBLIC;

-- Adds jobs inside the caller's transaction: element n of each array is job n. A null array means the default for
-- all of its jobs. Rows in the same order: number (from 1), id, created; created is false when another job holds
-- the key, and id is then that job's. An insert that meets an uncommitted duplicate waits for its transaction.
-- The scopes replace, merge and debounce are stored as queued: they say what becomes of the job that holds the key.
-- Lock order: by the bytes of the key, then by the name of the stored scope. rota.queue.key_order has the same order.
CREATE OR REPLACE FUNCTION :"schema".enqueue_many(
    kinds text[], payloads jsonb[], priorities integer[] DEFAULT NULL, tenants text[] DEFAULT NULL,
    dedupe_keys text[] DEFAULT NULL, dedupe_scopes text[] DEFAULT NULL, run_afters timestamptz[] DEFAULT NULL,
    delays_s double precision[] DEFAULT NULL, max_tries integer[] DEFAULT NULL, traces text[] DEFAULT NULL,
    places text[] DEFAULT NULL, execution_ids text[] DEFAULT NULL, parent_ids uuid[] DEFAULT NULL,
    batch_ids uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL, at timestamptz DEFAULT NULL,
    timeouts_s double precision[] DEFAULT NULL
) RETURNS TABLE (number integer, id uuid, created boolean)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_column
DECLARE
    clock   timestamptz := coalesce(at, now());
    base    timestamptz := coalesce(at, clock_timestamp());
    tail    text := :"schema".uuid_v7_tail();
    new_ids uuid[] := ARRAY(SELECT (:"schema".uuid_v7_head(base, n) || tail)::uuid
                            FROM generate_series(1, cardinality(kinds)) AS n);
    holders uuid[] := new_ids;
    unkeyed bigint := 0;
    job     record;
    holder  uuid;
    stored  jsonb;
BEGIN
    IF timeouts_s IS NOT NULL THEN
        PERFORM :"schema".check_timeout(j.n, j.timeout_s) FROM unnest(timeouts_s) WITH ORDINALITY AS j(timeout_s, n);
    END IF;

    -- Jobs without a key wait for nobody, so they are added in one statement.
    IF cardinality(new_ids) > 1 OR dedupe_keys[array_lower(dedupe_keys, 1)] IS NULL THEN
        INSERT INTO :"schema".open_jobs
            (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id,
             batch_id, created_at, timeout_s)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant,
               coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0))), j.tries, j.trace,
               coalesce(j.place, 'worker'), j.execution_id, j.parent_id, j.batch_id, clock, j.timeout_s
        FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters,
                    delays_s, enqueue_many.max_tries, traces, places, execution_ids, parent_ids, batch_ids,
                    dedupe_windows_s, timeouts_s)
             AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries, trace, place,
                  execution_id, parent_id, batch_id, window_s, timeout_s)
        WHERE j.key IS NULL
          AND :"schema".job_ok(j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place, j.window_s);
        GET DIAGNOSTICS unkeyed = ROW_COUNT;
    END IF;

    IF unkeyed < cardinality(new_ids) THEN
        -- The first invalid job, if there is one, sorts before all others and ends the call.
        FOR job IN
            SELECT j.*, checked.*
            FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters,
                        delays_s, enqueue_many.max_tries, traces, places, execution_ids, parent_ids, batch_ids,
                        dedupe_windows_s, timeouts_s)
                 WITH ORDINALITY AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries,
                                      trace, place, execution_id, parent_id, batch_id, window_s, timeout_s, n)
            CROSS JOIN LATERAL (
                SELECT :"schema".job_ok(j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place,
                                        j.window_s) IS TRUE AS valid,
                       CASE WHEN j.scope IN ('replace', 'merge', 'debounce') THEN 'queued' ELSE j.scope END
                           AS stored_scope
            ) AS checked
            WHERE j.id IS NOT NULL AND (j.key IS NOT NULL OR NOT checked.valid)
            ORDER BY CASE WHEN NOT checked.valid THEN j.n END NULLS LAST,
                     j.key COLLATE "C", checked.stored_scope COLLATE "C", j.n
        LOOP
            IF NOT job.valid THEN
                PERFORM :"schema".refuse_job(job.n, job.kind, job.payload, job.key, job.scope, job.run_after,
                                             job.delay_s, job.tries, job.place, job.window_s);
            END IF;
            job.run_after := coalesce(job.run_after, clock + make_interval(secs => coalesce(job.delay_s, 0)));

            IF job.scope <> job.stored_scope THEN
                INSERT INTO :"schema".open_jobs AS o
                    (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                     execution_id, parent_id, batch_id, created_at, timeout_s)
                VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, 'queued',
                        job.run_after, job.tries, job.trace, coalesce(job.place, 'worker'), job.execution_id,
                        job.parent_id, job.batch_id, clock, job.timeout_s)
                ON CONFLICT (dedupe_key) WHERE dedupe_scope = 'queued' AND state = 'queued' DO UPDATE
                SET payload = CASE job.scope WHEN 'merge' THEN :"schema".merged(o.payload, EXCLUDED.payload)
                                             ELSE EXCLUDED.payload END,
                    -- The users of a tenant can read and cancel its jobs, so a job with another's data has none.
                    tenant = CASE WHEN o.tenant = EXCLUDED.tenant THEN o.tenant END,
                    priority = greatest(o.priority, EXCLUDED.priority),
                    -- least() ignores a null: a debounce without a bound.
                    run_after = CASE job.scope
                        WHEN 'debounce'
                            THEN least(EXCLUDED.run_after, o.created_at + make_interval(secs => job.window_s))
                        ELSE least(o.run_after, EXCLUDED.run_after) END,
                    tries = 0,
                    last_error = NULL
                RETURNING o.id, o.payload INTO holder, stored;
                IF pg_column_size(stored) > 33554432 THEN
                    PERFORM :"schema".refuse_job(job.n, job.kind, stored, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
                END IF;
                holders[job.n] := holder;
                CONTINUE;
            END IF;

            -- A holder may end between the conflict and the lookup. The same key is then tried again, before any later
            -- key is taken.
            LOOP
                IF job.scope = 'forever' THEN
                    INSERT INTO :"schema".forever_keys (dedupe_key, job_id, created_at)
                    VALUES (job.key, job.id, clock)
                    ON CONFLICT DO NOTHING;
                ELSIF job.scope = 'throttle' THEN
                    INSERT INTO :"schema".throttle_keys AS t (dedupe_key, job_id, until)
                    VALUES (job.key, job.id, clock + make_interval(secs => job.window_s))
                    ON CONFLICT (dedupe_key) DO UPDATE SET job_id = EXCLUDED.job_id, until = EXCLUDED.until
                    WHERE t.until <= clock;
                END IF;
                IF job.scope IN ('open', 'queued') OR FOUND THEN
                    INSERT INTO :"schema".open_jobs
                        (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace,
                         place, execution_id, parent_id, batch_id, created_at, timeout_s)
                    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, job.scope,
                            job.run_after, job.tries, job.trace, coalesce(job.place, 'worker'), job.execution_id,
                            job.parent_id, job.batch_id, clock, job.timeout_s)
                    ON CONFLICT DO NOTHING;
                    EXIT WHEN FOUND;
                END IF;
                holder := :"schema".key_holder(job.key, job.scope);
                IF holder IS NOT NULL THEN
                    IF job.tenant IS NOT NULL THEN
                        PERFORM :"schema".share_job(holder, job.tenant);
                    END IF;
                    holders[job.n] := holder;
                    EXIT;
                END IF;
            END LOOP;
        END LOOP;
    END IF;

    PERFORM :"schema".wake(array_agg(j.kind), clock)
    FROM unnest(kinds, run_afters, delays_s) AS j(kind, run_after, delay_s)
    WHERE (j.run_after IS NULL OR j.run_after <= clock) AND coalesce(j.delay_s, 0) = 0;
    RETURN QUERY
    SELECT j.n::integer, j.holder, j.holder = j.id
    FROM unnest(new_ids, holders) WITH ORDINALITY AS j(id, holder, n);
END
$function$;

-- Validates the conditions of a job that this transaction has just enqueued, and stores them. They have the fields of
-- the class Conditions, needs and tenant_from.
-- A duplicate only extends the deadline of the job that stands in for it.
CREATE OR REPLACE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $function$
DECLARE
    c       record;
    problem text;
    of_kind text;
BEGIN
    IF conditions ?| '{needs,tenant_from}' THEN
        IF created THEN
            UPDATE :"schema".open_jobs AS o
            SET needs = conditions ->> 'needs', tenant_from = (conditions ->> 'tenant_from')::uuid WHERE o.id = job_id;
        ELSIF conditions ? 'needs' THEN
            -- The duplicate may have replaced the payload.
            UPDATE :"schema".open_jobs AS j SET needs = conditions ->> 'needs'
            WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                          WHERE o.id = job_id AND o.needs IS NULL AND o.state || '' = 'queued'
                          FOR NO KEY UPDATE SKIP LOCKED);
        END IF;
        IF conditions - 'needs' - 'tenant_from' = '{}' THEN
            RETURN;
        END IF;
    END IF;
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

-- Counts a job that has failed for good, raises the alert, and enqueues the on_failure job of its kind.
CREATE OR REPLACE FUNCTION :"schema".job_failed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET timezone = 'UTC' AS $function$
DECLARE
    cause   record;
    failure jsonb;
    handler text;
    omitted boolean;
    added   uuid;
BEGIN
    SELECT t.error_class, t.fingerprint INTO cause FROM :"schema".tries AS t
    WHERE t.job_id = NEW.id AND t.epoch = NEW.lease_epoch AND t.fingerprint IS NOT NULL;
    IF NOT FOUND THEN
        SELECT c.error_class, c.fingerprint INTO cause FROM :"schema".classify_error(NEW.kind, NEW.last_error) AS c;
    END IF;
    PERFORM :"schema".count_failure(NEW.id, NEW.lease_epoch, NEW.kind, NEW.tenant, cause.fingerprint,
                                    cause.error_class, NEW.last_error, NEW.finished_at, true);
    failure := jsonb_build_object(
        'job_id', NEW.id, 'kind', NEW.kind, 'tenant', NEW.tenant, 'error', coalesce(NEW.last_error, ''),
        'error_class', cause.error_class, 'fingerprint', cause.fingerprint, 'tries', NEW.tries,
        'failed_at', NEW.finished_at);
    PERFORM :"schema".alert_job_failed(NEW.tenant, NEW.kind, failure, NEW.finished_at);

    SELECT h.kinds ->> NEW.kind INTO handler FROM :"schema".failure_handlers AS h WHERE h.holder = NEW.leased_by;
    -- The limits are CHAIN_MAX and PAYLOAD_BYTES_MAX of rota.queue.failures.
    IF handler IS NOT NULL AND NEW.payload #> '{payload,payload,failed_at}' IS NULL THEN
        omitted := octet_length(NEW.payload::text) > 1048576;
        SELECT e.id INTO added FROM :"schema".enqueue(
            handler,
            failure || jsonb_build_object('payload', CASE WHEN NOT omitted THEN NEW.payload END,
                                          'payload_omitted', omitted),
            priority => NEW.priority, tenant => NEW.tenant, trace => NEW.trace, parent_id => NEW.id,
            -- A time that a test has set is passed on. Otherwise, ids follow the clock and not the transaction's start.
            at => nullif(NEW.finished_at, now())) AS e;
        UPDATE :"schema".open_jobs AS o SET tenant_from = NEW.tenant_from, baggage = NEW.baggage
        WHERE o.id = added AND num_nonnulls(NEW.tenant_from, NEW.baggage) > 0;
    END IF;
    RETURN NULL;
END
$function$;

-- Ends jobs that went well under their first lease and have nothing to say: no try, no result, no progress. These need
-- no join with what is given, so the primary key is walked once, in the order of the ids. It is a function for the
-- sake of its settings: by a bitmap, rows would be locked in the order of the heap, and meet a cancel in a deadlock.
-- Parameters: ids; holder (null: any worker); over_at: null for the database's clock.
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
                  progress, parent_id, batch_id, timeout_s, needs, tenant_from,
                  queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
             place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, parent_id, batch_id, timeout_s, needs, tenant_from,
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
                          payload, progress, parent_id, timeout_s, needs, tenant_from,
                          queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
            )
            INSERT INTO :"schema".ended_jobs
                (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                 place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                 progress, parent_id, timeout_s, needs, tenant_from,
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
             progress, result, parent_id, batch_id, timeout_s, needs, tenant_from,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id, timeout_s, needs, tenant_from,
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
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from)
        SELECT id, own_run_after, created_at, coalesce(at, greatest(now(), created_at)), lease_epoch, priority, tries,
               max_tries, kind, 'cancelled', place, tenant, dedupe_key, dedupe_scope, reason, trace, payload, parent_id,
               batch_id, timeout_s,
               queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from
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

-- Admits the parked jobs of these limit keys that fit, and returns their kinds. A job that is admitted counts against
-- both limits before it starts, so a claim has nothing to check.
CREATE OR REPLACE FUNCTION :"schema".admit_within_limits(keys text[], clock timestamptz) RETURNS text[]
    LANGUAGE plpgsql AS $function$
DECLARE
    most CONSTANT integer := 1000;  -- the jobs that one call admits
    paused text[] := ARRAY(SELECT p.scope || ':' || p.name FROM :"schema".pauses AS p
                           WHERE p.scope <> 'all' AND (p.until IS NULL OR p.until > clock));
    pausers uuid[] := :"schema".pausing_jobs();
    kinds  text[];
BEGIN
    keys := ARRAY(SELECT DISTINCT unnest(keys));
    IF paused <> '{}' THEN
        UPDATE :"schema".open_jobs AS j SET key_stage = 'limit', parked_at = j.run_after, run_after = '9999-01-01 00:00+00'
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.limit_key = ANY (keys) AND o.limit_key IS NOT NULL AND o.key_stage = 'admitted'
              AND o.state || '' = 'queued' AND ARRAY['kind:' || o.kind, CASE
                WHEN NOT (o.tenant_from IS NOT NULL AND ARRAY[o.id, o.tenant_from] && pausers) THEN 'tenant:' || o.tenant END] && paused
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
    WITH parked AS NOT MATERIALIZED (
        SELECT * FROM :"schema".open_jobs AS o
        WHERE o.key_stage = 'limit' AND NOT ARRAY['kind:' || o.kind, CASE
                WHEN NOT (o.tenant_from IS NOT NULL AND ARRAY[o.id, o.tenant_from] && pausers) THEN 'tenant:' || o.tenant END] && paused
    ), fitting AS MATERIALIZED (
        SELECT k.key, (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = next.id AND o.key_stage = 'limit'
                       FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM unnest(keys) AS k(key) CROSS JOIN LATERAL (
            SELECT p.key_concurrency, p.key_rate_count FROM parked AS p WHERE p.limit_key = k.key
            ORDER BY p.priority DESC, p.parked_at, p.id LIMIT 1
        ) AS first CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE one.use <> 'started') AS places,
                   count(*) FILTER (WHERE one.use IN ('started', 'queued')) AS starts
            FROM (SELECT o.state FROM :"schema".open_jobs AS o WHERE o.limit_key = k.key AND o.key_stage = 'admitted'
                  UNION ALL
                  SELECT h.reason FROM :"schema".key_holds AS h
                  WHERE h.key = k.key AND h.type = 'limit' AND h.reason IS NOT NULL) AS one(use)
        ) AS used CROSS JOIN LATERAL (
            SELECT p.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number,
                   min(least(p.key_concurrency - used.places, p.key_rate_count - used.starts))
                       OVER (ROWS UNBOUNDED PRECEDING) AS room
            FROM (SELECT p.id, p.key_concurrency, p.key_rate_count FROM parked AS p WHERE p.limit_key = k.key
                  ORDER BY p.priority DESC, p.parked_at, p.id
                  LIMIT greatest(least(first.key_concurrency - used.places, first.key_rate_count - used.starts), 0)) AS p
        ) AS next
        WHERE next.number <= next.room
        LIMIT most
    ), unfinished AS (
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT clock + interval '0.2 s', 'limit', f.key FROM fitting AS f WHERE f.id IS NULL
        UNION
        SELECT clock, 'limit', unnest(keys) WHERE (SELECT count(*) FROM fitting) = most
    ), admitted AS (
        UPDATE :"schema".open_jobs AS j SET key_stage = 'admitted', run_after = clock, parked_at = NULL
        WHERE j.id = ANY (ARRAY(SELECT f.id FROM fitting AS f))
        RETURNING j.kind
    )
    SELECT array_agg(admitted.kind) INTO kinds FROM admitted;
    RETURN kinds;
END
$function$;

-- Takes the next due jobs of one kind that has limits; claim_turns.sql calls it and describes the parameters. The claim
-- cursors are sorted by tenant. Those of the tenant '' are positions in open_jobs_next, the others in open_jobs_turn.
-- plpgsql, because each statement of such a function sees what was committed before it began: the claims of a kind with
-- limits come one after the other by an advisory lock of the transaction, and the second counts what the first took.
CREATE OR REPLACE FUNCTION :"schema".claim_within_limits(
    kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer,
    tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text,
    at timestamptz, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamptz[], cursor_ids uuid[],
    queues text[], guests text[]
) RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    counts     boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    floor      bigint := coalesce(lowest, -2147483648);
    room       bigint := free;
    generation bigint;
    lows       bigint[];            -- the generations to count are these, and `span` more after each
    span       bigint;
    freed      uuid[];              -- leases that ran out and cannot be renewed any more
    running    jsonb;               -- live leases by tenant
    tour       integer := 1;        -- 1: tenants behind the last turn, 2: none, 3: tenants before it, 4: equal shares
    last       text := coalesce(turn_after, '');
    whose      text := last;
    tenants    text[];              -- those to visit next; '' stands for the jobs without a tenant
    waiting    text[] := '{}';      -- those left in this round of equal shares
    more       text[] := '{}';      -- those that gave all they were asked for
    share      bigint := 1;
    each       bigint := 0;         -- jobs taken of each of `tenants` so far
    clock      timestamptz;
    slice      timestamptz;
    found_ids  uuid[];
    found_more text[];
    ids        uuid[] := '{}';      -- locked, and not yet leased
    taken      bigint := 0;
    leased     bigint := 0;         -- fewer than `taken` if check_claim refuses some
    started    bigint;
    pausers    uuid[];              -- the jobs that have paused their tenants
    awaited    uuid[];              -- one job of each tenant whose running jobs all wait for results
    paused     text[];              -- tenants whose jobs are passed over
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    paused := ARRAY(SELECT p.name FROM :"schema".pauses AS p
                    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock));
    IF paused <> '{}' THEN
        pausers := :"schema".pausing_jobs();
    END IF;

    IF counts THEN
        SELECT g.generation, g.earlier || g.generation INTO generation, lows FROM :"schema".lease_generations AS g
        WHERE g.kind = claim_within_limits.kind ORDER BY g.generation DESC LIMIT 1;
        -- A kind without a row counts all generations, and its leases get generation 0.
        lows := 0::bigint || lows;
        span := CASE WHEN generation IS NULL THEN 9223372036854775807 ELSE 0 END;
        -- A lease that ran out does not count. It is written, as it is, so that a renewal that is under way looks at
        -- the clock again and is refused. Where the row is locked, that may be such a renewal: it counts.
        WITH over AS MATERIALIZED (
            SELECT one.id FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
                SELECT o.id FROM :"schema".open_jobs AS o
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind
                  AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
                  AND (o.lease_until <= clock) IS TRUE
                ORDER BY coalesce(o.lease_generation, 0)
                FOR UPDATE SKIP LOCKED
            ) AS one
        ), written AS (
            UPDATE :"schema".open_jobs AS j SET lease_until = j.lease_until
            WHERE j.id = ANY (ARRAY(SELECT over.id FROM over))
            RETURNING j.id
        )
        SELECT coalesce(array_agg(written.id), '{}') INTO freed FROM written;
        WITH held AS MATERIALIZED (
            SELECT one.* FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
                SELECT o.id <> ALL (freed) AS live, o.tenant, o.lease_generation, o.awaited_results
                FROM :"schema".open_jobs AS o
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind
                  AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
                ORDER BY coalesce(o.lease_generation, 0) OFFSET 0
            ) AS one
        )
        SELECT least(room, fleet_limit - (SELECT count(*) FROM held WHERE held.live)),
               (SELECT jsonb_object_agg(one.tenant, one.jobs)
                FROM (SELECT held.tenant, count(*) AS jobs FROM held
                      WHERE tenant_limit IS NOT NULL AND held.live AND held.tenant <> '' GROUP BY held.tenant) AS one),
               ARRAY(SELECT DISTINCT held.lease_generation FROM held WHERE held.lease_generation > 0),
               ARRAY(SELECT unnest(held.awaited_results) FROM held WHERE held.awaited_results IS NOT NULL)
        INTO room, running, lows, awaited;
        -- Jobs that fill their tenant's limit and all wait for jobs that have inherited it would wait for ever.
        IF awaited <> '{}' THEN
            awaited := ARRAY(
                SELECT (array_agg(child.id ORDER BY child.state DESC, child.run_after))[1]
                FROM :"schema".open_jobs AS o LEFT JOIN LATERAL (
                    SELECT c.id, c.state, c.run_after FROM :"schema".open_jobs AS c
                    WHERE c.id = ANY (o.awaited_results) AND c.tenant_from IS NOT NULL
                      AND (c.kind = o.kind AND c.tenant = o.tenant) IS TRUE
                    ORDER BY c.state DESC, c.run_after LIMIT 1
                ) AS child ON true
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind AND o.tenant <> ALL (paused)
                GROUP BY o.tenant HAVING count(child.id) = count(*) AND count(*) >= tenant_limit);
        END IF;
    END IF;
    IF rate_jobs IS NOT NULL THEN
        -- No window touches more than 61 slices, so none ever holds more than these may.
        slice := :"schema".slice_at(clock, rate_s);
        SELECT least(room, rate_jobs - coalesce(sum(s.jobs), 0)) INTO room FROM :"schema".starts AS s
        WHERE s.kind = claim_within_limits.kind AND s.slice_at > slice - make_interval(secs => rate_s * 60.5 / 60);
    END IF;

    -- By turns: one job of each tenant from the one behind the last turn on, once around; then equal shares of what is
    -- left, of those that gave all they were asked for.
    WHILE taken < room LOOP
        IF NOT by_turns THEN
            tenants := '{""}';
            share := room;
        ELSIF tour = 2 THEN
            tenants := '{""}';
            whose := '';
            tour := 3;
        ELSIF tour < 4 THEN
            -- The next tenants that may have a due job. A step reads `stride` entries, up to the next tenant with a
            -- cursor, and stops at the first due one. The stride grows while tenants have a few future jobs each.
            WITH RECURSIVE step(tenant, stride) AS (
                SELECT whose COLLATE "C", 1
                UNION ALL
                SELECT coalesce(seen.due, seen.entries[step.stride], known.tenant),
                       CASE WHEN seen.due IS NOT NULL OR seen.entries[step.stride] IS NULL THEN 1
                            WHEN step.stride = 1 OR seen.entries[1] = seen.entries[16] THEN 16
                            ELSE least(step.stride * 4, 1024) END
                FROM step CROSS JOIN LATERAL (
                    SELECT cursor_tenants[width_bucket(step.tenant, cursor_tenants) + 1] COLLATE "C" AS tenant OFFSET 0
                ) AS known CROSS JOIN LATERAL (
                    SELECT min(entry.tenant) FILTER (WHERE entry.run_after <= clock) AS due,
                           array_agg(entry.tenant) AS entries
                    FROM ((SELECT o.tenant COLLATE "C" AS tenant, o.run_after FROM :"schema".open_jobs AS o
                           WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                             AND o.tenant COLLATE "C" > step.tenant AND known.tenant IS NULL
                           ORDER BY 1 LIMIT step.stride)
                          UNION ALL
                          (SELECT o.tenant COLLATE "C", o.run_after FROM :"schema".open_jobs AS o
                           WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                             AND o.tenant COLLATE "C" > step.tenant AND o.tenant COLLATE "C" < known.tenant
                             AND known.tenant IS NOT NULL
                           ORDER BY 1 LIMIT step.stride)) AS entry
                ) AS seen
                WHERE step.tenant IS NOT NULL AND (tour = 1 OR step.tenant < last)
            )
            SELECT ARRAY(SELECT step.tenant FROM step WHERE step.tenant > whose AND (tour = 1 OR step.tenant <= last)
                         LIMIT greatest(room - taken, 8))
            INTO tenants;
            whose := tenants[cardinality(tenants)];
            IF cardinality(tenants) < greatest(room - taken, 8) THEN
                tour := tour + 1;
            END IF;
        ELSE
            IF waiting = '{}' THEN
                EXIT WHEN more = '{}';
                each := each + share;
                waiting := more;
                more := '{}';
                share := greatest(1, (room - taken) / cardinality(waiting));
            END IF;
            tenants := waiting[:greatest(1, coalesce(array_position(waiting, '') - 1, cardinality(waiting)))];
            waiting := waiting[cardinality(tenants) + 1:];
        END IF;

        found_ids := NULL;
        IF tenants = '{""}' THEN
            -- Without turns, all jobs. With turns, those without a tenant, which have no index of their own: they are
            -- looked for among the first thousand. So are the jobs that their inherited tenant must not hold back.
            WITH RECURSIVE mark AS MATERIALIZED (
                SELECT * FROM unnest(cursor_tenants, cursor_priorities, cursor_times, cursor_ids)
                              AS m(tenant, priority, run_after, id)
                WHERE m.tenant = ''
            ), level(priority) AS (
                SELECT 2147483648
                UNION ALL
                SELECT (SELECT greatest(known.priority,
                                        (SELECT o.priority FROM :"schema".open_jobs AS o
                                         WHERE o.state = 'queued' AND o.place = 'worker'
                                           AND o.kind = claim_within_limits.kind
                                           AND o.priority < level.priority AND o.priority > known.priority
                                         ORDER BY o.priority DESC LIMIT 1))
                        FROM (SELECT greatest(max(mark.priority), floor - 1) AS priority FROM mark
                              WHERE mark.priority < level.priority) AS known)
                FROM level WHERE level.priority > floor
            )
            SELECT array_agg(next.id) INTO found_ids
            FROM (SELECT locked.id
                  FROM (SELECT due.*
                        FROM level CROSS JOIN LATERAL (
                            SELECT coalesce(max(mark.run_after), '-infinity') AS run_after,
                                   coalesce((array_agg(mark.id))[1], '00000000-0000-0000-0000-000000000000') AS id
                            FROM mark WHERE mark.priority = level.priority
                        ) AS start CROSS JOIN LATERAL (
                            SELECT o.id, CASE WHEN o.tenant_from IS NULL THEN o.tenant
                                              WHEN ARRAY[o.id, o.tenant_from] && pausers OR o.id = ANY (awaited) THEN NULL
                                              ELSE o.tenant END AS tenant
                            FROM :"schema".open_jobs AS o
                            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                              AND o.priority = level.priority AND o.run_after <= clock
                              AND (o.run_after, o.id) > (start.run_after, start.id)
                              AND :"schema".may_start(o, clock, queues, guests)
                            ORDER BY o.run_after, o.id
                            LIMIT CASE WHEN by_turns THEN 1000 END
                        ) AS due
                        WHERE level.priority BETWEEN floor AND 2147483647
                        LIMIT CASE WHEN by_turns THEN 1000 END) AS due
                  CROSS JOIN LATERAL (
                      SELECT o.id FROM :"schema".open_jobs AS o
                      WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
                        AND :"schema".may_start(o, clock, queues, guests)
                      FOR UPDATE SKIP LOCKED
                  ) AS locked
                  WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = ''
                             ELSE due.tenant IS NULL OR due.tenant <> ALL (paused) END
                  LIMIT least(share, room - taken)) AS next;
            found_more := CASE WHEN cardinality(found_ids) = share THEN tenants END;
        ELSIF tenants <> '{}' THEN
            WITH mark AS MATERIALIZED (
                SELECT * FROM unnest(cursor_tenants, cursor_priorities, cursor_times, cursor_ids)
                              AS m(tenant, priority, run_after, id)
            ), next AS MATERIALIZED (
                SELECT t.tenant, job.id, job.number
                FROM (SELECT t.tenant,
                             least(share, tenant_limit - each - coalesce((running ->> t.tenant)::bigint, 0)) AS quota
                      FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
                CROSS JOIN LATERAL (
                    WITH RECURSIVE own AS MATERIALIZED (
                        SELECT * FROM mark WHERE mark.tenant = t.tenant
                    ), level(priority) AS (
                        SELECT 2147483648
                        UNION ALL
                        SELECT (SELECT greatest(known.priority,
                                                (SELECT o.priority FROM :"schema".open_jobs AS o
                                                 WHERE o.state = 'queued' AND o.place = 'worker'
                                                   AND o.kind = claim_within_limits.kind
                                                   AND o.tenant COLLATE "C" = t.tenant
                                                   AND o.priority < level.priority AND o.priority > known.priority
                                                 ORDER BY o.priority DESC LIMIT 1))
                                FROM (SELECT greatest(max(own.priority), floor - 1) AS priority FROM own
                                      WHERE own.priority < level.priority) AS known)
                        FROM level WHERE level.priority > floor
                    )
                    SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
                    FROM level CROSS JOIN LATERAL (
                        SELECT o.id FROM :"schema".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                          AND o.tenant COLLATE "C" = t.tenant AND o.priority = level.priority AND o.run_after <= clock
                          AND :"schema".may_start(o, clock, queues, guests)
                          AND (o.run_after, o.id) > (
                              coalesce((SELECT own.run_after FROM own WHERE own.priority = level.priority),
                                       '-infinity'),
                              coalesce((SELECT own.id FROM own WHERE own.priority = level.priority),
                                       '00000000-0000-0000-0000-000000000000'))
                        ORDER BY o.run_after, o.id
                        LIMIT greatest(t.quota, 0)
                        FOR UPDATE SKIP LOCKED
                    ) AS due
                    WHERE level.priority BETWEEN floor AND 2147483647
                    LIMIT greatest(t.quota, 0)
                ) AS job
                LIMIT room - taken
            )
            SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share)
            INTO found_ids, found_more FROM next;
        END IF;

        IF found_ids IS NOT NULL THEN
            ids := ids || found_ids;
            more := more || found_more;
            taken := taken + cardinality(found_ids);
        END IF;
        -- The jobs are leased before their tenants are visited again.
        IF ids <> '{}' AND (NOT by_turns OR taken >= room OR (tour = 4 AND waiting = '{}')) THEN
            RETURN QUERY
            UPDATE :"schema".open_jobs AS j
            SET state = 'leased', leased_by = holder, lease_epoch = j.lease_epoch + 1,
                lease_until = clock + make_interval(secs => lease_s), heartbeat_at = clock, started_at = clock,
                tries = j.tries + 1, max_tries = coalesce(j.max_tries, kind_tries), counted = counts,
                lease_generation = generation
            WHERE j.id = ANY (ids)
            RETURNING j.*;
            GET DIAGNOSTICS started = ROW_COUNT;
            leased := leased + started;
            ids := '{}';
        END IF;
        EXIT WHEN NOT by_turns;
    END LOOP;

    -- At random, because a counter would leave a dead row version for each claim.
    IF counts AND leased > 0 AND (generation IS NULL OR random() * 100 < leased) THEN
        lows := ARRAY(SELECT DISTINCT g FROM unnest(lows || generation) AS g WHERE g > 0 ORDER BY g);
        INSERT INTO :"schema".lease_generations VALUES (kind, coalesce(lows[cardinality(lows)], 0) + 1, lows);
        DELETE FROM :"schema".lease_generations AS g WHERE (g.kind, g.generation) = (kind, generation);
    END IF;
    IF rate_jobs IS NOT NULL AND leased > 0 THEN
        INSERT INTO :"schema".starts AS s (kind, slice_at, jobs) VALUES (kind, slice, leased)
        ON CONFLICT ON CONSTRAINT starts_pkey DO UPDATE SET jobs = s.jobs + EXCLUDED.jobs
        RETURNING s.jobs INTO started;
        IF started = leased THEN
            -- The first of its slice takes away what no window touches any more.
            DELETE FROM :"schema".starts AS s
            WHERE s.kind = claim_within_limits.kind AND s.slice_at < slice - make_interval(secs => rate_s * 2);
        END IF;
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL)
    RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
    SET enable_sort = off SET enable_incremental_sort = off SET plan_cache_mode = force_generic_plan AS $function$
#variable_conflict use_variable
DECLARE
    clock          timestamptz := statement_timestamp();
    wanted         text[] := regexp_split_to_array(btrim(role), '\s*,\s*');  -- null: every role
    workers        jsonb := '[]';
    declared       jsonb;
    paused_tenants jsonb;
    hides_jobs     boolean;
    new_role       boolean;
    this           record;
    limits         jsonb;
    roles          text[];
    is_foreign     boolean;
    in_doubt       boolean;
    counts_own     boolean;  -- whether the jobs that name no queue count
    routed         bigint;
    allowed        jsonb;
    room           bigint;
    jobs           bigint;
    total          bigint := 0;
    wakes          boolean := false;
BEGIN
    cap := coalesce(cap, 10000);
    IF cap < 1 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: invalid cap %s: use 1 or more, or null for 10000', cap);
    END IF;
    IF EXISTS (SELECT FROM unnest(wanted) AS name WHERE name !~ '^[a-z0-9_.:@/-]{1,100}$') THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: invalid role %L: use names of lower-case letters, digits and _-.:@/, separated by commas', role);
    END IF;
    IF 'all' = ANY (wanted) THEN
        wanted := NULL;
    END IF;
    new_role := EXISTS (SELECT FROM unnest(wanted) AS name
                        WHERE NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d WHERE name = ANY (d.roles))
                          AND NOT EXISTS (SELECT FROM :"schema".role_capacities AS c WHERE name = ANY (c.roles)));
    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT coalesce(jsonb_agg(jsonb_build_object('roles', string_to_array(s.role, ', '), 'kinds', s.kinds,
                                                     'limits', s.limits) ORDER BY s.started_at DESC), '[]')
        INTO workers
        FROM :"schema".servers AS s WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining;
        -- During a rollout, a worker of the old release may be the last to write declared_kinds.
        SELECT s.declared INTO declared FROM :"schema".servers AS s
        WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining AND s.declared IS NOT NULL
        ORDER BY s.started_at DESC LIMIT 1;
    END IF;
    SELECT coalesce(jsonb_object_agg(p.name, 0), '{}') INTO paused_tenants FROM :"schema".pauses AS p
    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock);
    hides_jobs := EXISTS (SELECT FROM :"schema".pauses AS p WHERE p.job_ids IS NOT NULL);

    FOR this IN
        WITH RECURSIVE queued(kind) AS (
            SELECT '' WHERE kinds IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > queued.kind ORDER BY o.kind LIMIT 1)
            FROM queued WHERE queued.kind IS NOT NULL
        ), running AS (
            -- An expired lease counts too: only a worker can recover its job.
            SELECT t.kind, sum(t.jobs) AS jobs, sum(t.own) AS own, sum(t.routed) AS routed,
                   jsonb_object_agg(t.tenant, t.jobs) FILTER (WHERE t.tenant <> '') AS by_tenant
            FROM (SELECT o.kind, o.tenant, count(*) AS jobs, count(*) - count(o.queue) AS own,
                         count(o.queue) FILTER (WHERE wanted IS NULL OR o.queue = ANY (wanted)) AS routed
                  FROM :"schema".open_jobs AS o
                  WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind, o.tenant) AS t
            GROUP BY t.kind
        )
        SELECT k.kind, coalesce(running.jobs, 0) AS running, running.by_tenant, d.roles, d.limits,
               coalesce(running.own, 0) AS own, coalesce(running.routed, 0) AS routed,
               (SELECT w FROM jsonb_array_elements(workers) AS w WHERE w -> 'kinds' ? k.kind LIMIT 1) AS worker,
               EXISTS (SELECT FROM :"schema".pauses AS p
                       WHERE (p.scope, p.name) IN (('all', ''), ('kind', k.kind))
                         AND (p.until IS NULL OR p.until > clock)) AS paused
        FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
              UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
        LEFT JOIN running ON running.kind = k.kind
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = k.kind
        WHERE kinds IS NULL OR k.kind = ANY (kinds)
    LOOP
        -- The limits of a live worker are the ones in force. A worker of release 0.1.0 declares nothing.
        limits := CASE WHEN this.worker IS NULL THEN coalesce(declared -> this.kind -> 'limits', this.limits)
                       ELSE this.worker -> 'limits' -> this.kind END;
        limits := coalesce(limits, '{}') || coalesce(
            (SELECT jsonb_strip_nulls(
                        jsonb_build_object('fleet', v.fleet_limit, 'rate_count', v.rate_count, 'rate_s', v.rate_s))
             FROM :"schema".limit_overrides AS v WHERE v.kind = this.kind), '{}');
        roles := coalesce(
            (SELECT array_agg(name) FROM jsonb_array_elements_text(declared -> this.kind -> 'roles') AS name),
            this.roles, (SELECT array_agg(name) FROM jsonb_array_elements_text(this.worker -> 'roles') AS name));
        is_foreign := coalesce(NOT roles && (wanted || 'all'::text), false) AND wanted IS NOT NULL;
        -- More workers may not help a kind whose role is unknown, or which a live worker of its role does not run.
        in_doubt := this.worker IS NULL AND (
            is_foreign OR (roles IS NULL AND wanted IS NOT NULL)
            OR EXISTS (SELECT FROM jsonb_array_elements(workers) AS w
                       WHERE roles IS NULL OR w -> 'roles' ?| (roles || 'all'::text)));
        -- A role that no worker has declared may have taken over any kind.
        counts_own := NOT (is_foreign AND NOT (in_doubt AND new_role)) AND NOT (in_doubt AND wakes);

        jobs := CASE WHEN counts_own THEN this.own ELSE 0 END;
        total := total + this.routed;
        room := least(cap - total - CASE WHEN in_doubt THEN 0 ELSE jobs END, (limits ->> 'fleet')::bigint - this.running);
        IF limits ? 'rate_count' THEN
            -- The window of claim_turns.
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM :"schema".starts AS s
            WHERE s.kind = this.kind
              AND s.slice_at > :"schema".slice_at(clock, (limits ->> 'rate_s')::double precision)
                               - make_interval(secs => (limits ->> 'rate_s')::double precision * 60.5 / 60);
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest((limits ->> 'tenant')::bigint - t.value::bigint, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            allowed := allowed || paused_tenants;
            routed := :"schema".count_in_queues(this.kind, wanted, room, allowed, (limits ->> 'tenant')::bigint);
            total := total + routed;
            room := least(room - routed, CASE WHEN in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 THEN
                jobs := jobs + :"schema".count_startable(
                    this.kind, room, allowed, (limits ->> 'tenant')::bigint, coalesce(limits ?| '{tenant,fair}', false));
            END IF;
            -- Those functions miss the jobs that are set aside, and the jobs that pass their tenant's pause.
            IF hides_jobs OR EXISTS (SELECT FROM :"schema".key_holds AS h
                                     WHERE h.key = this.kind AND h.type = 'kind' AND h.reason = 'set_aside') THEN
                SELECT jobs + count(*) - count(hidden.queue), total + count(hidden.queue) INTO jobs, total
                FROM (SELECT one.queue
                      FROM (SELECT a.queue FROM :"schema".jobs_set_aside(this.kind) AS a
                            WHERE (paused_tenants ? a.tenant) IS NOT TRUE
                            UNION ALL
                            SELECT o.queue FROM :"schema".pauses AS p JOIN :"schema".open_jobs AS o ON o.tenant COLLATE "C" = p.name
                            WHERE p.job_ids IS NOT NULL AND p.until IS NULL AND o.state = 'queued' AND o.place = 'worker'
                              AND o.kind = this.kind AND o.run_after <= clock
                              AND o.tenant_from IS NOT NULL AND ARRAY[o.id, o.tenant_from] && p.job_ids) AS one
                      WHERE CASE WHEN one.queue IS NULL THEN counts_own ELSE wanted IS NULL OR one.queue = ANY (wanted) END
                      LIMIT greatest(room - jobs, 0)) AS hidden;
            END IF;
        END IF;

        IF in_doubt THEN
            wakes := wakes OR jobs > 0;
        ELSE
            total := total + jobs;
        END IF;
        EXIT WHEN total >= cap;
    END LOOP;

    IF total > 0 OR wakes THEN
        RETURN least(greatest(total, 1), cap);
    END IF;

    -- Any worker can admit the jobs of a key or expire a job, and each of these jobs asks for one that could run it.
    IF :"schema".conditions_due_at() <= clock AND EXISTS (
        SELECT FROM (
            (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
             WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
             ORDER BY o.run_after LIMIT 1000)
            UNION ALL
            (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
             WHERE o.expires_at <= clock AND o.started_at IS NULL ORDER BY o.expires_at LIMIT 1000)
            UNION ALL
            SELECT parked.* FROM :"schema".key_holds AS h CROSS JOIN LATERAL (
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.type = 'order' AND o.order_key = h.key ORDER BY o.has_turn, o.id LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.type = 'limit' AND o.limit_key = h.key AND o.key_stage = 'limit' LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.key IS NULL AND o.limit_key IS NOT NULL AND o.key_stage = 'limit' LIMIT 1)
            ) AS parked WHERE h.until <= clock
        ) AS job LEFT JOIN :"schema".declared_kinds AS d ON d.kind = job.kind
        WHERE (kinds IS NULL OR job.kind = ANY (kinds)) AND coalesce(job.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    IF EXISTS (
        SELECT FROM :"schema".due_schedules() AS s LEFT JOIN :"schema".declared_kinds AS d ON d.kind = s.kind
        WHERE (kinds IS NULL OR s.kind = ANY (kinds)) AND coalesce(s.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    -- A worker must also schedule a pass whose next run was cancelled, and enqueue the callback of a batch that is empty
    -- or whose last worker died, and apply the changes of dependencies that were left to it.
    RETURN (EXISTS (
        SELECT FROM (
            SELECT p.name AS kind FROM :"schema".passes AS p
            WHERE p.removed_at IS NULL AND p.due_at <= clock
              AND (SELECT true FROM :"schema".open_jobs AS o
                   WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || p.name) IS NULL
            UNION ALL
            SELECT newest.then_kind
            FROM (SELECT b.id, b.then_kind FROM :"schema".batches AS b WHERE b.ended_at IS NULL
                  ORDER BY b.id DESC LIMIT 1000) AS newest
            WHERE newest.then_kind IS NOT NULL
              AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.batch_id = newest.id LIMIT 1) IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o WHERE o.id = dependent.id)
            FROM (SELECT c.job_id, c.is_dependent FROM :"schema".dependency_changes AS c
                  ORDER BY c.xact, c.id LIMIT 1000) AS c
            CROSS JOIN LATERAL (
                SELECT c.job_id WHERE c.is_dependent
                UNION ALL
                (SELECT d.job_id FROM :"schema".dependencies AS d
                 WHERE d.awaited_id = c.job_id AND d.type <> 'spawn' AND NOT c.is_dependent LIMIT 100)
            ) AS dependent(id)
        ) AS missing LEFT JOIN :"schema".declared_kinds AS d ON d.kind = missing.kind
        WHERE missing.kind IS NOT NULL AND (kinds IS NULL OR missing.kind = ANY (kinds))
          AND coalesce(d.roles && wanted, true)))::integer;
END
$function$;
