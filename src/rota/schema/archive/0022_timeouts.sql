-- A job's own time limit for each try. Null means the setting of its kind.
--
-- The columns are nullable and have no default or constraint, so adding them reads and rewrites no row.

-- Running programs lock these four relations in different orders. To avoid a deadlock, wait for one of them, and
-- release it again unless the others become free at once. Each attempt begins with another one.
DO $locks$
DECLARE
    usual_timeout text := current_setting('lock_timeout');
    locks         text[] := ARRAY[
        -- This changes nothing. Unlike LOCK TABLE, it locks the view without its tables.
        'ALTER VIEW :"schema".jobs ALTER COLUMN id DROP DEFAULT',
        'LOCK TABLE :"schema".ended_jobs', 'LOCK TABLE :"schema".open_jobs', 'LOCK TABLE :"schema".batches'];
    statement     text;
    holds_one     boolean;
BEGIN
    FOR attempt IN 0 .. 99 LOOP
        holds_one := false;
        BEGIN
            EXECUTE locks[1 + mod(attempt, 4)];
            holds_one := true;
            SET LOCAL lock_timeout = '100ms';
            FOREACH statement IN ARRAY locks LOOP
                EXECUTE statement;
            END LOOP;
            PERFORM set_config('lock_timeout', usual_timeout, true);
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            IF NOT holds_one THEN
                RAISE;
            END IF;
        END;
    END LOOP;
    -- The relations are always in use, so wait for each of them.
    FOREACH statement IN ARRAY locks LOOP
        EXECUTE statement;
    END LOOP;
END
$locks$;

ALTER TABLE :"schema".open_jobs ADD COLUMN timeout_s double precision;
ALTER TABLE :"schema".ended_jobs ADD COLUMN timeout_s double precision;
ALTER TABLE :"schema".batches ADD COLUMN then_timeout_s double precision;

CREATE OR REPLACE VIEW :"schema".jobs AS
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           lease_until, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           NULL::timestamptz AS finished_at, NULL::jsonb AS result, progress, trace, place, execution_id,
           cancel_asked_at, parent_id, batch_id, timeout_s
    FROM :"schema".open_jobs
    UNION ALL
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           NULL, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           finished_at, result, progress, trace, place, execution_id,
           NULL, parent_id, batch_id, timeout_s
    FROM :"schema".ended_jobs;

-- Raises an error if the timeout of job `number` of an enqueue is invalid.
CREATE FUNCTION :"schema".check_timeout(number bigint, timeout_s double precision) RETURNS void
    LANGUAGE plpgsql AS $function$
BEGIN
    IF timeout_s NOT BETWEEN 0.001 AND 31536000 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: job %s of this enqueue has a timeout_s outside 0.001 to 31536000 (a year)', number);
    END IF;
END
$function$;

-- The functions that add jobs take the timeout as their last parameter, so existing calls keep their meaning. A new
-- parameter requires a new function. The previous ones are dropped at the end, after their privileges are copied.
ALTER FUNCTION :"schema".enqueue RENAME TO previous_enqueue;
ALTER FUNCTION :"schema".enqueue_many RENAME TO previous_enqueue_many;

-- Adds jobs inside the caller's transaction: element n of each array is job n. A null array means the default for
-- all of its jobs. Rows in the same order: number (from 1), id, created; created is false when another job holds
-- the key, and id is then that job's. An insert that meets an uncommitted duplicate waits for its transaction.
-- The scopes replace, merge and debounce are stored as queued: they say what becomes of the job that holds the key.
-- Lock order: by the bytes of the key, then by the name of the stored scope. rota.queue.key_order has the same order.
CREATE FUNCTION :"schema".enqueue_many(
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

-- Adds one job inside the caller's transaction: SELECT rota.enqueue('thumbnail', '{"path": "a.mp4"}').
-- created is false when another job holds the key, and id is then that job's.
CREATE FUNCTION :"schema".enqueue(
    kind text, payload jsonb DEFAULT '{}', priority integer DEFAULT NULL, tenant text DEFAULT NULL,
    dedupe_key text DEFAULT NULL, dedupe_scope text DEFAULT NULL, run_after timestamptz DEFAULT NULL,
    delay_s double precision DEFAULT NULL, max_tries integer DEFAULT NULL, trace text DEFAULT NULL,
    place text DEFAULT NULL, execution_id text DEFAULT NULL, parent_id uuid DEFAULT NULL, batch_id uuid DEFAULT NULL,
    dedupe_window_s double precision DEFAULT NULL, at timestamptz DEFAULT NULL,
    timeout_s double precision DEFAULT NULL,
    OUT id uuid, OUT created boolean
)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    clock timestamptz := coalesce(at, now());
    due   timestamptz;
    us    bigint;
BEGIN
    IF dedupe_key IS NOT NULL OR dedupe_scope IS NOT NULL THEN
        SELECT job.id, job.created
        FROM :"schema".enqueue_many(
            ARRAY[kind], ARRAY[payload], ARRAY[priority], ARRAY[tenant], ARRAY[dedupe_key],
            ARRAY[coalesce(dedupe_scope, 'open')], ARRAY[run_after], ARRAY[delay_s], ARRAY[max_tries], ARRAY[trace],
            ARRAY[place], ARRAY[execution_id], ARRAY[parent_id], ARRAY[batch_id],
            ARRAY[dedupe_window_s], at, CASE WHEN timeout_s IS NOT NULL THEN ARRAY[timeout_s] END) AS job
        INTO id, created;
        RETURN;
    END IF;
    IF NOT :"schema".job_ok(kind, payload, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, place,
                            dedupe_window_s) THEN
        PERFORM :"schema".refuse_job(1, kind, payload, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, place,
                                     dedupe_window_s);
    END IF;
    IF timeout_s IS NOT NULL THEN
        PERFORM :"schema".check_timeout(1, timeout_s);
    END IF;
    due := coalesce(run_after, clock + make_interval(secs => coalesce(delay_s, 0)));
    -- uuid_v7_head and uuid_v7_tail, inlined. A float8 of Unix seconds is precise to the microsecond.
    us := date_part('epoch', coalesce(at, clock_timestamp())) * 1000000;
    id := lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
          || right(replace(gen_random_uuid()::text, '-', ''), 16);
    created := true;
    INSERT INTO :"schema".open_jobs
        (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id, batch_id,
         created_at, timeout_s)
    VALUES (id, kind, payload, coalesce(priority, 0), tenant, due, max_tries, trace, coalesce(place, 'worker'),
            execution_id, parent_id, batch_id, clock, timeout_s);
    -- Checked after the insert, so that a worker which starts to wait in the meantime is woken too.
    IF due <= clock AND EXISTS (SELECT FROM :"schema".waiting AS w WHERE w.until > clock AND kind = ANY (w.kinds)) THEN
        PERFORM :"schema".wake(ARRAY[kind], clock);
    END IF;
END
$function$;

DO $privileges$
DECLARE
    pair  record;
    given record;
BEGIN
    FOR pair IN
        SELECT added.oid::regprocedure AS added, coalesce(previous.proacl, acldefault('f', previous.proowner)) AS acl
        FROM pg_proc AS added
        JOIN pg_proc AS previous
          ON previous.pronamespace = added.pronamespace AND previous.proname = 'previous_' || added.proname
        WHERE added.pronamespace = to_regnamespace(quote_ident(:'schema'))
          AND added.proname IN ('enqueue', 'enqueue_many')
          AND (added.proacl IS NOT NULL OR previous.proacl IS NOT NULL)
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', pair.added);
        FOR given IN SELECT * FROM aclexplode(pair.acl) LOOP
            EXECUTE format('GRANT EXECUTE ON FUNCTION %s, :"schema".check_timeout TO %s', pair.added,
                           CASE given.grantee WHEN 0 THEN 'PUBLIC' ELSE given.grantee::regrole::text END);
        END LOOP;
    END LOOP;
END
$privileges$;

DROP FUNCTION :"schema".previous_enqueue, :"schema".previous_enqueue_many;

-- The two routines that move jobs to ended_jobs copy the new column. 0012_successes.sql describes them.
CREATE OR REPLACE FUNCTION :"schema".succeed(
    ids uuid[], holder text, over_at timestamptz, OUT refused uuid[], OUT batches uuid[]
)
    LANGUAGE plpgsql SET enable_bitmapscan = off SET enable_seqscan = off AS $$
DECLARE
    written uuid[];
BEGIN
    WITH ended AS (
        DELETE FROM :"schema".open_jobs AS j
        WHERE j.id = ANY (ids) AND j.lease_epoch = 1 AND j.state || '' = 'leased'
          AND j.leased_by = coalesce(holder, j.leased_by)
        RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                  place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                  progress, parent_id, batch_id, timeout_s
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
             place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, parent_id, batch_id, timeout_s, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $$;

CREATE OR REPLACE PROCEDURE :"schema".finish_each(
    ids uuid[], epochs bigint[], outcomes text[], errors text[], results jsonb[], moved jsonb[], over_at timestamptz,
    hows text[], held_by text, INOUT refused integer[] DEFAULT NULL, INOUT batches uuid[] DEFAULT NULL
) LANGUAGE plpgsql AS $$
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
                          payload, progress, parent_id, timeout_s
            )
            INSERT INTO :"schema".ended_jobs
                (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                 place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                 progress, parent_id, timeout_s, finished_at, state)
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
             progress, result, parent_id, batch_id, timeout_s)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id, timeout_s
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
END $$;
