-- enqueue_many takes all keys in one order, and settles each key before it takes the next. Two calls can therefore never
-- wait for each other. Only functions change: no table is read or locked, and workers keep running meanwhile.

-- The job that holds a key, or null. A function of its own for the sake of its setting: a plan that was cached while the
-- table was empty must not read the whole table for each key later.
CREATE FUNCTION :"schema".key_holder(key text, scope text) RETURNS uuid
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off AS $function$
BEGIN
    CASE scope
        WHEN 'open' THEN
            RETURN (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.dedupe_scope = 'open' AND o.dedupe_key = key);
        WHEN 'queued' THEN
            RETURN (SELECT o.id FROM :"schema".open_jobs AS o
                    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = key);
        WHEN 'forever' THEN
            RETURN (SELECT f.job_id FROM :"schema".forever_keys AS f WHERE f.dedupe_key = key);
        WHEN 'throttle' THEN
            RETURN (SELECT t.job_id FROM :"schema".throttle_keys AS t WHERE t.dedupe_key = key);
    END CASE;
END
$function$;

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
    batch_ids uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL, at timestamptz DEFAULT NULL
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
    -- Jobs without a key wait for nobody, so they are added in one statement.
    IF cardinality(new_ids) > 1 OR dedupe_keys[array_lower(dedupe_keys, 1)] IS NULL THEN
        INSERT INTO :"schema".open_jobs
            (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id,
             batch_id, created_at)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant,
               coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0))), j.tries, j.trace,
               coalesce(j.place, 'worker'), j.execution_id, j.parent_id, j.batch_id, clock
        FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters,
                    delays_s, enqueue_many.max_tries, traces, places, execution_ids, parent_ids, batch_ids,
                    dedupe_windows_s)
             AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries, trace, place,
                  execution_id, parent_id, batch_id, window_s)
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
                        dedupe_windows_s)
                 WITH ORDINALITY AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries,
                                      trace, place, execution_id, parent_id, batch_id, window_s, n)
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
                     execution_id, parent_id, batch_id, created_at)
                VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, 'queued',
                        job.run_after, job.tries, job.trace, coalesce(job.place, 'worker'), job.execution_id,
                        job.parent_id, job.batch_id, clock)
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
                         place, execution_id, parent_id, batch_id, created_at)
                    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, job.scope,
                            job.run_after, job.tries, job.trace, coalesce(job.place, 'worker'), job.execution_id,
                            job.parent_id, job.batch_id, clock)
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
