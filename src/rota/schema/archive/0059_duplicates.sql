-- What a duplicate does to the job that stands in for it. docs/guide/unique-jobs.md has the rules.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN expires_s double precision,  -- the duration of its deadline; expires_at is null until its `after` ends
    ADD COLUMN on_duplicate text,  -- with a queued-scope key: queued, replace, merge or debounce; null: unknown
    ADD COLUMN replaced_as uuid,  -- the id that the last duplicate to change its payload would have had
    ADD COLUMN key_xact xid8;  -- the last transaction that has added it, or parked or admitted it for its limit key
ALTER TABLE :"schema".open_jobs ALTER COLUMN key_xact SET DEFAULT pg_current_xact_id();

-- Whether an open job of an order key waits for its turn between these two.
CREATE FUNCTION :"schema".has_job_between(key text, first uuid, last uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE SET enable_seqscan = off AS $$
BEGIN
    RETURN (SELECT true FROM :"schema".open_jobs AS o
            WHERE o.order_key = key AND o.has_turn IS NULL AND o.id > first AND o.id < last
            ORDER BY o.has_turn, o.id LIMIT 1) IS NOT NULL;
END
$$;

-- Whether a job starts only once this `after` allows it. It runs as the owner, like job_exists.
CREATE FUNCTION :"schema".runs_after(of_job uuid, after uuid[], if_failed text) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM (SELECT unnest(after)
                     EXCEPT
                     SELECT d.awaited_id FROM :"schema".dependencies AS d
                     WHERE d.job_id = of_job AND d.step = '' AND d.cancels = (if_failed IS DISTINCT FROM 'run')) AS other(id)
        WHERE (SELECT e.state = 'done' OR if_failed = 'run' FROM :"schema".ended_jobs AS e WHERE e.id = other.id) IS NOT TRUE);
END
$$;

-- Whether a queued job meets the conditions of a duplicate of the queued scope. `previous` is the job before the
-- duplicate in its order key, if that belongs to the same enqueue and so may not be stored yet.
CREATE FUNCTION :"schema".can_stand_in(job :"schema".open_jobs, duplicate :"schema".new_job, new_id uuid, previous uuid)
    RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF duplicate.after <> '{}' THEN
        IF NOT :"schema".runs_after(job.id, duplicate.after, duplicate.if_failed) THEN
            RETURN false;
        END IF;
    END IF;
    RETURN CASE WHEN duplicate.dedupe_scope = 'merge' AND job.limit_key <> duplicate.limit_key THEN false
                WHEN duplicate.order_key IS NULL THEN true
                WHEN job.order_key IS DISTINCT FROM duplicate.order_key OR job.kind <> duplicate.kind
                  OR previous <> job.id THEN false
                ELSE NOT :"schema".has_job_between(job.order_key, job.id, new_id) END;
END
$$;

-- Gives an unstarted job the later of its own deadline and a duplicate's. No deadline is the latest. It also passes on
-- the duplicate's needs. A dropped enqueue waits for the job's lock only if its work could otherwise expire.
CREATE OR REPLACE FUNCTION :"schema".extend_job(job_id uuid, duplicate :"schema".new_job, at timestamptz)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    clock timestamptz := coalesce(at, clock_timestamp());
    due   timestamptz := coalesce(duplicate.run_after, clock + make_interval(secs => duplicate.delay_s));
    job   :"schema".open_jobs;
BEGIN
    SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id AND o.state || '' = 'queued';
    IF duplicate.needs IS NOT NULL AND job.needs IS NULL THEN
        UPDATE :"schema".open_jobs AS j SET needs = duplicate.needs
        WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = job.id FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
    -- A worker enqueues the run of a pass again to make sure that it exists.
    IF job.started_at IS NOT NULL OR num_nonnulls(job.expires_at, job.expires_s) = 0 OR job.dedupe_key = 'pass:' || job.kind
       OR duplicate.expires_at <= job.expires_at THEN
        RETURN;
    ELSIF duplicate.expires_at IS NULL AND duplicate.expires_s IS NULL THEN
        -- For set_conditions, with which Rota 0.3.0 states a deadline only after the enqueue.
        PERFORM set_config('rota.lifted_deadlines', concat(current_setting('rota.lifted_deadlines', true), job.id,
                                                           jsonb_build_array(job.expires_at, job.expires_s), ';'), true);
        UPDATE :"schema".open_jobs AS j SET expires_at = NULL, expires_s = NULL WHERE j.id = job_id AND j.state || '' = 'queued';
        RETURN;
    ELSIF job.expires_at < clock + interval '1 second' THEN
        PERFORM FROM :"schema".open_jobs AS o WHERE o.id = job_id FOR NO KEY UPDATE;
    END IF;
    UPDATE :"schema".open_jobs AS j
    SET (expires_at, expires_s) = (
        -- While the job waits for others, a duration stands for both deadlines.
        SELECT CASE WHEN NOT waits THEN later END,
               greatest(j.expires_s, duplicate.expires_s, CASE WHEN waits THEN date_part('epoch', later - start) END)
        FROM (SELECT j.own_run_after IS NOT NULL AND coalesce(j.expires_s, duplicate.expires_s) IS NOT NULL AS waits,
                     greatest(coalesce(j.own_run_after, nullif(j.run_after, '9999-01-01 00:00+00')), clock) AS start) AS own
        CROSS JOIN LATERAL (SELECT greatest(j.expires_at, :"schema".deadline(
            duplicate.expires_at, duplicate.expires_s, greatest(start, due), at)) AS later) AS both_jobs)
    WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                  WHERE o.id = job_id AND o.started_at IS NULL AND num_nonnulls(o.expires_at, o.expires_s) > 0
                  FOR NO KEY UPDATE SKIP LOCKED);
END
$$;

-- Applies job `number` of an enqueue to the job that holds its key. The result is joined if that job stands in for it.
-- Otherwise the key may be free, and the result is follows if the new job must wait for the old one, so that the
-- payload which it was to replace does not take effect last.
CREATE FUNCTION :"schema".apply_duplicate(job_id uuid, duplicate :"schema".new_job, new_id uuid, new_payload jsonb, number bigint,
                                     previous uuid, at timestamptz)
    RETURNS text LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    way     text := duplicate.dedupe_scope;
    changes boolean := way IN ('replace', 'merge', 'debounce');
    due     timestamptz;
    job     :"schema".open_jobs;
BEGIN
    IF changes THEN
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id AND o.state || o.dedupe_scope = 'queuedqueued'
        FOR NO KEY UPDATE;
    ELSE
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    END IF;
    IF NOT FOUND THEN
        RETURN CASE WHEN way IN ('forever', 'throttle') THEN 'joined' END;
    END IF;
    IF (changes OR way = 'queued') AND NOT :"schema".can_stand_in(job, duplicate, new_id, previous) THEN
        UPDATE :"schema".open_jobs AS j SET dedupe_key = NULL, dedupe_scope = NULL
        WHERE j.id = job_id AND j.state || '' = 'queued';
        RETURN CASE WHEN way IN ('replace', 'debounce') AND (job.order_key = duplicate.order_key) IS NOT TRUE
                    THEN 'follows' END;
    END IF;

    IF changes THEN
        due := coalesce(duplicate.run_after, coalesce(at, now()) + make_interval(secs => coalesce(duplicate.delay_s, 0)));
        IF way = 'merge' THEN
            new_payload := :"schema".merged(job.payload, new_payload);
            IF pg_column_size(new_payload) > 33554432 THEN
                PERFORM :"schema".refuse_job(number, duplicate.kind, new_payload, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
            END IF;
        END IF;
        UPDATE :"schema".open_jobs AS j
        SET payload = new_payload, on_duplicate = way, replaced_as = new_id, tries = 0, last_error = NULL,
            -- The users of a tenant can read and cancel its jobs, so a job with another's data has none.
            tenant = CASE WHEN j.tenant = duplicate.tenant THEN j.tenant END,
            priority = greatest(j.priority, coalesce(duplicate.priority, 0)),
            -- least() ignores a null: a debounce without a bound. A job that is parked or set aside is already due.
            run_after = CASE WHEN way = 'debounce'
                                 THEN least(due, j.created_at + make_interval(secs => duplicate.dedupe_window_s))
                             WHEN j.key_stage IN ('order', 'limit') OR j.set_aside_due IS NOT NULL THEN j.run_after
                             ELSE least(j.run_after, due) END,
            queue = coalesce(duplicate.queue, j.queue),
            timeout_s = coalesce(duplicate.timeout_s, j.timeout_s),
            trace = CASE WHEN strpos(duplicate.trace, chr(10)) > 0 THEN duplicate.trace ELSE j.trace END,
            limit_key = coalesce(duplicate.limit_key, j.limit_key),
            key_concurrency = CASE WHEN duplicate.limit_key IS NULL THEN j.key_concurrency ELSE duplicate.key_concurrency END,
            key_rate_count = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_count ELSE duplicate.key_rate_count END,
            key_rate_s = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_s ELSE duplicate.key_rate_s END
        WHERE j.id = job_id;
    ELSIF job.tenant <> duplicate.tenant THEN
        PERFORM :"schema".share_job(job_id, duplicate.tenant);
    END IF;
    IF num_nonnulls(job.expires_at, job.expires_s, duplicate.needs) > 0 THEN
        PERFORM :"schema".extend_job(job_id, duplicate, at);
        -- It may have expired while this waited for its lock.
        IF way IN ('open', 'queued') AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.id = job_id) THEN
            RETURN NULL;
        END IF;
    END IF;
    RETURN 'joined';
END
$$;

-- For a running job with a queued-scope key that is about to be requeued: whether a queued duplicate does its work, so
-- that it can end as done. If false, it is requeued without its key. Null means that there is no duplicate. `was_seen`
-- says that there was one, even if it has been claimed since.
CREATE FUNCTION :"schema".duplicate_takes_over(job_id uuid, was_seen boolean) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    job  :"schema".open_jobs;
    twin :"schema".open_jobs;
    way  text;
BEGIN
    SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    SELECT * INTO twin FROM :"schema".open_jobs AS o
    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = job.dedupe_key;
    IF NOT FOUND AND NOT was_seen THEN
        RETURN NULL;
    END IF;
    way := coalesce(twin.on_duplicate, job.on_duplicate);
    RETURN CASE
        WHEN 'merge' IN (way, job.on_duplicate) OR way IS NULL AND job.payload <> twin.payload THEN false
        WHEN job.order_key IS NOT NULL AND twin.id IS NULL THEN false
        WHEN job.order_key = twin.order_key
             AND (job.kind <> twin.kind OR twin.id < job.id OR :"schema".has_job_between(job.order_key, job.id, twin.id))
            THEN false
        WHEN way IN ('replace', 'debounce')
            THEN (coalesce(twin.replaced_as, twin.id) > coalesce(job.replaced_as, job.id)) IS NOT FALSE
        WHEN job.order_key IS NOT NULL AND job.order_key IS DISTINCT FROM twin.order_key THEN false
        -- The duplicate must be sure to run, and no other job may take the end of this one for finished work.
        ELSE twin.expires_at IS NULL AND twin.own_run_after IS NULL AND job.batch_id IS NULL AND job.awaited IS NOT TRUE END;
END
$$;

-- Makes the new jobs among `ids` wait for those jobs.
CREATE OR REPLACE FUNCTION :"schema".hold_after(after_numbers integer[], after_ids uuid[], if_failed text[], ids uuid[],
    are_new boolean[])
    RETURNS void LANGUAGE plpgsql SET enable_seqscan TO 'off' SET jit TO 'off'
AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o
    SET own_run_after = o.run_after, run_after = '9999-01-01 00:00+00',
        expires_at = CASE WHEN o.expires_s IS NULL THEN o.expires_at END
    WHERE o.id = ANY (ARRAY(SELECT DISTINCT ids[n] FROM unnest(after_numbers) AS n WHERE are_new[n]));

    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, cancels)
    SELECT ids[a.number], a.id, row_number() OVER (PARTITION BY a.number ORDER BY min(a.n)), 'after',
           if_failed[a.number] IS DISTINCT FROM 'run'
    FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS a(number, id, n)
    WHERE are_new[a.number] GROUP BY a.number, a.id;
END
$$;

-- Makes one new job wait for its `after`, and for the end of the job `passed` in any state.
CREATE FUNCTION :"schema".hold_job(job_id uuid, after uuid[], if_failed text, passed uuid) RETURNS void
    LANGUAGE plpgsql AS $$
BEGIN
    IF coalesce(after, '{}') = '{}' THEN
        after := ARRAY[passed];
        if_failed := 'run';
    END IF;
    PERFORM :"schema".hold_after(array_fill(1, ARRAY[cardinality(after)]), after, ARRAY[if_failed], ARRAY[job_id], '{t}');
    IF passed <> ALL (after) THEN
        INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type)
        VALUES (hold_job.job_id, passed, cardinality(after) + 1, 'after');
    END IF;
END
$$;

-- Adds jobs inside the caller's transaction. Rows in the same order: number (from 1), id, created; created is false
-- when another job holds the key, and id is then that job's. An insert that meets an uncommitted duplicate waits for its
-- transaction. The scopes replace, merge and debounce are stored as queued: they say what becomes of the job that holds
-- the key. Lock order: by the bytes of the key, then by the name of the stored scope, as in rota.queue.key_order.
CREATE OR REPLACE FUNCTION :"schema".add_jobs(jobs :"schema".new_job[], payloads jsonb[], at timestamptz)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql SET plan_cache_mode TO 'force_generic_plan'
AS $$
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
    outcome       text;
    passed        uuid;       -- the job that has given up its key to this one
    previous      integer[];  -- for each job, the one before it with its order key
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
             execution_id, parent_id, batch_id, created_at, timeout_s, needs, tenant_from, expires_at, expires_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, baggage)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant, j.dedupe_key,
               NULL, due, j.max_tries, j.trace, coalesce(j.place, 'worker'),
               j.execution_id, j.parent_id, j.batch_id, clock, j.timeout_s, j.needs,
               j.tenant_from, :"schema".deadline(j.expires_at, j.expires_s, due, at), j.expires_s,
               j.queue, j.order_key, j.limit_key, j.key_concurrency, j.key_rate_count,
               j.key_rate_s, j.baggage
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
            passed := NULL;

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
                IF job.stored_scope IN ('open', 'queued') OR FOUND THEN
                    INSERT INTO :"schema".open_jobs
                        (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                         execution_id, parent_id, batch_id, created_at, timeout_s, needs, tenant_from, expires_at, expires_s,
                         queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, baggage, on_duplicate)
                    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.dedupe_key,
                            job.stored_scope, job.run_after, job.max_tries, job.trace, coalesce(job.place, 'worker'),
                            job.execution_id, job.parent_id, job.batch_id, clock, job.timeout_s, job.needs,
                            job.tenant_from, :"schema".deadline(job.expires_at, job.expires_s, job.run_after, at), job.expires_s,
                            job.queue, job.order_key, job.limit_key, job.key_concurrency, job.key_rate_count,
                            job.key_rate_s, job.baggage, CASE WHEN job.stored_scope = 'queued' THEN job.dedupe_scope END)
                    ON CONFLICT DO NOTHING;
                    EXIT WHEN FOUND;
                END IF;
                holder := :"schema".key_holder(job.dedupe_key, job.stored_scope);
                CONTINUE WHEN holder IS NULL;
                IF job.order_key IS NOT NULL AND previous IS NULL THEN
                    previous := ARRAY(SELECT lag(j.ordinality) OVER (PARTITION BY j.order_key ORDER BY j.ordinality)
                                      FROM unnest(jobs) WITH ORDINALITY AS j ORDER BY j.ordinality);
                END IF;
                outcome := :"schema".apply_duplicate(holder, jobs[job.ordinality], job.id, job.payload, job.ordinality,
                                                holders[previous[job.ordinality]], at);
                IF outcome = 'joined' THEN
                    holders[job.ordinality] := holder;
                    EXIT;
                ELSIF outcome = 'follows' THEN
                    passed := holder;
                END IF;
            END LOOP;

            -- The next job may be its duplicate, so its dependencies are stored at once.
            IF holders[job.ordinality] = job.id AND (job.after <> '{}' OR passed IS NOT NULL) THEN
                PERFORM :"schema".hold_job(job.id, job.after, job.if_failed, passed);
            END IF;
        END LOOP;
    END IF;

    IF after_ids IS NOT NULL THEN
        PERFORM :"schema".hold_after(after_numbers, after_ids, if_failed, holders,
                                ARRAY(SELECT j.dedupe_key IS NULL FROM unnest(jobs) AS j));
    END IF;
    PERFORM :"schema".wake(due_kinds, clock), :"schema".wake_queues(routed_kinds);
    FOR n IN 1 .. cardinality(jobs) LOOP
        number := n;
        id := holders[n];
        created := id = new_ids[n];
        RETURN NEXT;
    END LOOP;
END
$$;

-- Adds jobs like enqueue_many. Job number after_numbers[n] waits for the job after_ids[n].
CREATE OR REPLACE FUNCTION :"schema".enqueue_many_after(after_numbers integer[], after_ids uuid[], kinds text[], payloads
    jsonb[], if_failed text[] DEFAULT NULL, priorities integer[] DEFAULT NULL, tenants text[] DEFAULT NULL, dedupe_keys
    text[] DEFAULT NULL, dedupe_scopes text[] DEFAULT NULL, run_afters timestamptz[] DEFAULT NULL, delays_s double
    precision[] DEFAULT NULL, max_tries integer[] DEFAULT NULL, traces text[] DEFAULT NULL, parent_ids uuid[] DEFAULT
    NULL, batch_ids uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL, timeouts_s double precision[]
    DEFAULT NULL, at timestamptz DEFAULT NULL)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql SET enable_seqscan TO 'off' SET jit TO
        'off'
AS $$
#variable_conflict use_column
BEGIN
    PERFORM :"schema".check_after(after_numbers, after_ids, if_failed, cardinality(kinds));
    RETURN QUERY SELECT * FROM :"schema".add_jobs(ARRAY(
        SELECT jsonb_populate_record(NULL:::"schema".new_job, to_jsonb(j) || jsonb_build_object('after', a.after))
        FROM unnest(kinds, priorities, tenants, dedupe_keys, dedupe_scopes, dedupe_windows_s, run_afters, delays_s,
                    max_tries, traces, parent_ids, batch_ids, timeouts_s, if_failed) WITH ORDINALITY
             AS j(kind, priority, tenant, dedupe_key, dedupe_scope, dedupe_window_s, run_after, delay_s, max_tries,
                  trace, parent_id, batch_id, timeout_s, if_failed, number)
        LEFT JOIN (SELECT one.number, array_agg(one.id ORDER BY one.n) AS after
                   FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS one(number, id, n) GROUP BY 1) AS a USING (number)
        ORDER BY j.number LIMIT coalesce(cardinality(kinds), 0)), payloads, at);
END
$$;

-- Cancels those of these jobs whose `after` has a job that did not succeed, and lets those start that wait for none.
-- The row of the job serializes the transactions that end the last jobs of its `after`.
CREATE OR REPLACE FUNCTION :"schema".start_or_cancel_dependents(ids uuid[], clock timestamptz, at timestamptz)
    RETURNS void LANGUAGE plpgsql
AS $$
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
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage)
        SELECT id, own_run_after, created_at, coalesce(at, greatest(now(), created_at)), lease_epoch, priority, tries,
               max_tries, kind, 'cancelled', place, tenant, dedupe_key, dedupe_scope, reason, trace, payload, parent_id,
               batch_id, timeout_s,
               queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage
        FROM ended
    ), started AS (
        UPDATE :"schema".open_jobs AS o
        SET run_after = greatest(o.own_run_after, clock), own_run_after = NULL,
            expires_at = :"schema".deadline(o.expires_at, o.expires_s, o.own_run_after, at)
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
$$;

-- Stores the start conditions of a job that this transaction has just enqueued without them, as Rota 0.3.0 does.
CREATE OR REPLACE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT
    NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan TO 'off'
AS $$
DECLARE
    c       :"schema".new_job := jsonb_populate_record(NULL:::"schema".new_job, conditions);
    of_kind text;
    lifted  jsonb;
BEGIN
    PERFORM :"schema".check_options(c);
    IF created IS NOT TRUE THEN
        lifted := nullif(split_part(split_part(current_setting('rota.lifted_deadlines', true), job_id::text, -1), ';', 1), '')
                  WHERE strpos(current_setting('rota.lifted_deadlines', true), job_id::text) > 0;
        UPDATE :"schema".open_jobs AS o SET expires_at = (lifted ->> 0)::timestamptz, expires_s = (lifted ->> 1)::float8
        WHERE o.id = job_id AND lifted IS NOT NULL AND num_nonnulls(o.expires_at, o.expires_s) = 0;
        PERFORM :"schema".extend_job(job_id, c, at);
        RETURN;
    END IF;
    UPDATE :"schema".open_jobs AS o
    SET needs = coalesce(c.needs, o.needs), tenant_from = coalesce(c.tenant_from, o.tenant_from),
        expires_at = :"schema".deadline(c.expires_at, CASE WHEN o.own_run_after IS NULL THEN c.expires_s END, o.run_after, at),
        expires_s = c.expires_s,
        queue = c.queue, order_key = c.order_key, limit_key = c.limit_key, key_concurrency = c.key_concurrency,
        key_rate_count = c.key_rate_count, key_rate_s = c.key_rate_s
    WHERE o.id = job_id
    RETURNING o.kind INTO of_kind;
    IF c.queue IS NOT NULL THEN
        PERFORM :"schema".wake_queues(ARRAY[of_kind]);
    END IF;
END
$$;

-- They run with the caller's privileges.
GRANT EXECUTE ON FUNCTION :"schema".has_job_between, :"schema".can_stand_in, :"schema".apply_duplicate,
    :"schema".duplicate_takes_over, :"schema".hold_job TO PUBLIC;

DO $$
DECLARE
    role text;
BEGIN
    FOR role IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_proc AS p CROSS JOIN aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) AS a
        WHERE p.pronamespace = quote_ident(:'schema')::regnamespace AND p.proname = 'job_exists' AND a.grantee <> p.proowner
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION :"schema".runs_after TO %s', role);
    END LOOP;
END
$$;
