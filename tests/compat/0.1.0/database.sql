--
-- PostgreSQL database dump
--


-- Dumped from database version 15.20 (Debian 15.20-0+deb12u1)
-- Dumped by pg_dump version 15.20 (Debian 15.20-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: rota; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA rota;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: open_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.open_jobs (
    id uuid NOT NULL,
    run_after timestamp with time zone DEFAULT now() NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    started_at timestamp with time zone,
    heartbeat_at timestamp with time zone,
    lease_until timestamp with time zone,
    cancel_asked_at timestamp with time zone,
    lease_epoch bigint DEFAULT 0 NOT NULL,
    priority integer DEFAULT 0 NOT NULL,
    tries integer DEFAULT 0 NOT NULL,
    max_tries integer,
    kind text NOT NULL,
    state text DEFAULT 'queued'::text NOT NULL,
    place text DEFAULT 'worker'::text NOT NULL,
    tenant text,
    dedupe_key text,
    dedupe_scope text,
    leased_by text,
    last_error text,
    execution_id text,
    trace text,
    payload jsonb NOT NULL,
    progress jsonb,
    parent_id uuid,
    batch_id uuid,
    counted boolean DEFAULT false NOT NULL,
    CONSTRAINT open_jobs_state CHECK ((state = ANY (ARRAY['queued'::text, 'leased'::text])))
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='2000', autovacuum_analyze_scale_factor='0.05', autovacuum_analyze_threshold='2000', autovacuum_vacuum_cost_delay='0');


--
-- Name: claim_turns(text, integer, double precision, integer, integer, integer, integer, boolean, text, integer, double precision, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.claim_turns(kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text, at timestamp with time zone) RETURNS SETOF rota.open_jobs
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    counts  boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    floor   bigint := coalesce(lowest, -2147483648);
    room    bigint := free;
    freed   uuid[];        -- leases that ran out and cannot be renewed any more
    running jsonb;         -- live leases by tenant
    tour    integer := 1;    -- 1: tenants behind the last turn, 2: none, 3: tenants before it, 4: equal shares
    last    text := coalesce(turn_after, '');
    whose   text := last;
    tenants text[] := '{}';
    more    text[] := '{}';  -- tenants that gave all they were asked for
    number  integer := 0;
    share   bigint := 1;
    each    bigint := 0;     -- jobs taken of each of `tenants` so far
    quota   bigint;
    clock   timestamptz;
    slice   timestamptz;
    ids     uuid[];
    taken   bigint := 0;
    paused  text[];          -- tenants whose jobs are passed over
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    paused := ARRAY(SELECT p.name FROM "rota".pauses AS p
                    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock));

    IF counts THEN
        -- A lease that ran out does not count. It is written, as it is, so that a renewal that is under way looks at
        -- the clock again and is refused. Where the row is locked, that may be such a renewal: it counts.
        WITH over AS MATERIALIZED (
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.state = 'leased' AND o.counted AND o.kind = claim_turns.kind AND o.lease_until <= clock
            FOR UPDATE SKIP LOCKED
        ), written AS (
            UPDATE "rota".open_jobs AS j SET lease_until = j.lease_until
            FROM over WHERE j.id BETWEEN over.id AND over.id
            RETURNING j.id
        )
        SELECT coalesce(array_agg(written.id), '{}') INTO freed FROM written;
    END IF;
    IF fleet_limit IS NOT NULL THEN
        SELECT least(room, fleet_limit - count(*)) INTO room FROM "rota".open_jobs AS o
        WHERE o.state = 'leased' AND o.counted AND o.kind = claim_turns.kind AND o.id <> ALL (freed);
    END IF;
    IF rate_jobs IS NOT NULL THEN
        -- No window touches more than 61 slices, so none ever holds more than these may.
        slice := "rota".slice_at(clock, rate_s);
        SELECT least(room, rate_jobs - coalesce(sum(s.jobs), 0)) INTO room FROM "rota".starts AS s
        WHERE s.kind = claim_turns.kind AND s.slice_at > slice - make_interval(secs => rate_s * 60.5 / 60);
    END IF;
    IF tenant_limit IS NOT NULL THEN
        SELECT coalesce(jsonb_object_agg(live.tenant, live.jobs), '{}') INTO running
        FROM (SELECT o.tenant, count(*) AS jobs FROM "rota".open_jobs AS o
              WHERE o.state = 'leased' AND o.counted AND o.kind = claim_turns.kind AND o.tenant <> ''
                AND o.id <> ALL (freed)
              GROUP BY o.tenant) AS live;
    END IF;

    -- By turns: one job of each tenant from the one behind the last turn on, once around; then equal shares of what is
    -- left, of those that gave all they were asked for.
    WHILE taken < room LOOP
        IF NOT by_turns THEN
            quota := room;
        ELSIF tour < 4 THEN
            IF tour <> 2 THEN
                SELECT o.tenant INTO whose FROM "rota".open_jobs AS o
                WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                  AND o.tenant COLLATE "C" > whose
                ORDER BY o.tenant COLLATE "C" LIMIT 1;
                IF whose IS NULL OR (tour = 3 AND whose COLLATE "C" > last) THEN
                    tour := tour + 1;
                    CONTINUE;
                END IF;
            END IF;
            quota := 1;
        ELSE
            number := number + 1;
            IF number > cardinality(tenants) THEN
                EXIT WHEN more = '{}';
                each := each + share;
                tenants := more;
                more := '{}';
                number := 1;
                share := greatest(1, (room - taken) / cardinality(tenants));
            END IF;
            whose := tenants[number];
            quota := least(share, room - taken);
        END IF;
        IF by_turns AND whose = ANY (paused) THEN
            quota := 0;
        END IF;
        IF tenant_limit IS NOT NULL AND whose IS NOT NULL THEN
            quota := least(quota, tenant_limit - each - coalesce((running ->> whose)::bigint, 0));
        END IF;

        IF quota <= 0 THEN
            CONTINUE;
        ELSIF NOT by_turns THEN
            WITH RECURSIVE level(priority) AS (
                (SELECT o.priority FROM "rota".open_jobs AS o
                 WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                 ORDER BY o.priority DESC LIMIT 1)
                UNION ALL
                SELECT (SELECT o.priority FROM "rota".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                          AND o.priority < level.priority
                        ORDER BY o.priority DESC LIMIT 1)
                FROM level WHERE level.priority > floor
            )
            SELECT array_agg(next.id) INTO ids
            FROM (SELECT due.id
                  FROM level CROSS JOIN LATERAL (
                      SELECT o.id FROM "rota".open_jobs AS o
                      WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                        AND o.priority = level.priority AND o.run_after <= clock
                        AND (o.tenant IS NULL OR o.tenant <> ALL (paused))
                      ORDER BY o.run_after, o.id
                      LIMIT quota
                      FOR UPDATE SKIP LOCKED
                  ) AS due
                  WHERE level.priority >= floor
                  LIMIT quota) AS next;
        ELSIF whose IS NULL THEN
            -- Jobs without a tenant (or with an empty one) have no index of their own: those among the first in line.
            WITH RECURSIVE level(priority) AS (
                (SELECT o.priority FROM "rota".open_jobs AS o
                 WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                 ORDER BY o.priority DESC LIMIT 1)
                UNION ALL
                SELECT (SELECT o.priority FROM "rota".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                          AND o.priority < level.priority
                        ORDER BY o.priority DESC LIMIT 1)
                FROM level WHERE level.priority > floor
            ), first AS (
                SELECT due.id, due.tenant
                FROM level CROSS JOIN LATERAL (
                    SELECT o.id, o.tenant FROM "rota".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                      AND o.priority = level.priority AND o.run_after <= clock
                    ORDER BY o.run_after, o.id
                    LIMIT 1000
                ) AS due
                WHERE level.priority >= floor
                LIMIT 1000
            )
            SELECT array_agg(next.id) INTO ids
            FROM (SELECT o.id FROM "rota".open_jobs AS o
                  WHERE o.id = ANY (ARRAY(SELECT first.id FROM first WHERE coalesce(first.tenant, '') = ''))
                    AND o.state || '' = 'queued'
                  ORDER BY o.priority DESC, o.run_after, o.id
                  LIMIT quota
                  FOR UPDATE SKIP LOCKED) AS next;
        ELSE
            WITH RECURSIVE level(priority) AS (
                (SELECT o.priority FROM "rota".open_jobs AS o
                 WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                   AND o.tenant COLLATE "C" = whose
                 ORDER BY o.priority DESC LIMIT 1)
                UNION ALL
                SELECT (SELECT o.priority FROM "rota".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                          AND o.tenant COLLATE "C" = whose AND o.priority < level.priority
                        ORDER BY o.priority DESC LIMIT 1)
                FROM level WHERE level.priority > floor
            )
            SELECT array_agg(next.id) INTO ids
            FROM (SELECT due.id
                  FROM level CROSS JOIN LATERAL (
                      SELECT o.id FROM "rota".open_jobs AS o
                      WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_turns.kind
                        AND o.tenant COLLATE "C" = whose AND o.priority = level.priority AND o.run_after <= clock
                      ORDER BY o.run_after, o.id
                      LIMIT quota
                      FOR UPDATE SKIP LOCKED
                  ) AS due
                  WHERE level.priority >= floor
                  LIMIT quota) AS next;
        END IF;

        IF ids IS NOT NULL THEN
            RETURN QUERY
            UPDATE "rota".open_jobs AS j
            SET state = 'leased', leased_by = holder, lease_epoch = j.lease_epoch + 1,
                lease_until = clock + make_interval(secs => lease_s), heartbeat_at = clock, started_at = clock,
                tries = j.tries + 1, max_tries = coalesce(j.max_tries, kind_tries), counted = counts
            WHERE j.id = ANY (ids)
            RETURNING j.*;
            taken := taken + cardinality(ids);
        END IF;
        EXIT WHEN NOT by_turns;
        IF cardinality(ids) = share THEN
            more := more || whose;
        END IF;
        IF tour = 2 THEN
            whose := '';
            tour := 3;
        END IF;
    END LOOP;

    IF rate_jobs IS NOT NULL AND taken > 0 THEN
        INSERT INTO "rota".starts AS s (kind, slice_at, jobs) VALUES (kind, slice, taken)
        ON CONFLICT ON CONSTRAINT starts_pkey DO UPDATE SET jobs = s.jobs + EXCLUDED.jobs
        RETURNING s.jobs INTO quota;
        IF quota = taken THEN
            -- The first of its slice takes away what no window touches any more.
            DELETE FROM "rota".starts AS s
            WHERE s.kind = claim_turns.kind AND s.slice_at < slice - make_interval(secs => rate_s * 2);
        END IF;
    END IF;
END
$$;


--
-- Name: enqueue(text, jsonb, integer, text, text, text, timestamp with time zone, double precision, integer, text, text, text, uuid, uuid, double precision, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue(kind text, payload jsonb DEFAULT '{}'::jsonb, priority integer DEFAULT NULL::integer, tenant text DEFAULT NULL::text, dedupe_key text DEFAULT NULL::text, dedupe_scope text DEFAULT NULL::text, run_after timestamp with time zone DEFAULT NULL::timestamp with time zone, delay_s double precision DEFAULT NULL::double precision, max_tries integer DEFAULT NULL::integer, trace text DEFAULT NULL::text, place text DEFAULT NULL::text, execution_id text DEFAULT NULL::text, parent_id uuid DEFAULT NULL::uuid, batch_id uuid DEFAULT NULL::uuid, dedupe_window_s double precision DEFAULT NULL::double precision, at timestamp with time zone DEFAULT NULL::timestamp with time zone, OUT id uuid, OUT created boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    clock timestamptz := coalesce(at, now());
    due   timestamptz;
    us    bigint;
BEGIN
    IF dedupe_key IS NOT NULL OR dedupe_scope IS NOT NULL THEN
        SELECT job.id, job.created
        FROM "rota".enqueue_many(
            ARRAY[kind], ARRAY[payload], ARRAY[priority], ARRAY[tenant], ARRAY[dedupe_key],
            ARRAY[coalesce(dedupe_scope, 'open')], ARRAY[run_after], ARRAY[delay_s], ARRAY[max_tries], ARRAY[trace],
            ARRAY[place], ARRAY[execution_id], ARRAY[parent_id], ARRAY[batch_id],
            ARRAY[dedupe_window_s], at) AS job
        INTO id, created;
        RETURN;
    END IF;
    IF NOT "rota".job_ok(kind, payload, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, place,
                            dedupe_window_s) THEN
        PERFORM "rota".refuse_job(1, kind, payload, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, place,
                                     dedupe_window_s);
    END IF;
    due := coalesce(run_after, clock + make_interval(secs => coalesce(delay_s, 0)));
    -- As uuid_v7_head and uuid_v7_tail make them. A float8 of today's seconds still tells the microseconds apart.
    us := date_part('epoch', coalesce(at, clock_timestamp())) * 1000000;
    id := lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
          || right(replace(gen_random_uuid()::text, '-', ''), 16);
    created := true;
    INSERT INTO "rota".open_jobs
        (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id, batch_id,
         created_at)
    VALUES (id, kind, payload, coalesce(priority, 0), tenant, due, max_tries, trace, coalesce(place, 'worker'),
            execution_id, parent_id, batch_id, clock);
    -- Asked after the job is there, as everywhere: who begins to wait meanwhile is seen.
    IF due <= clock AND EXISTS (SELECT FROM "rota".waiting AS w WHERE w.until > clock AND kind = ANY (w.kinds)) THEN
        PERFORM "rota".wake(ARRAY[kind], clock);
    END IF;
END
$$;


--
-- Name: enqueue_many(text[], jsonb[], integer[], text[], text[], text[], timestamp with time zone[], double precision[], integer[], text[], text[], text[], uuid[], uuid[], double precision[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue_many(kinds text[], payloads jsonb[], priorities integer[] DEFAULT NULL::integer[], tenants text[] DEFAULT NULL::text[], dedupe_keys text[] DEFAULT NULL::text[], dedupe_scopes text[] DEFAULT NULL::text[], run_afters timestamp with time zone[] DEFAULT NULL::timestamp with time zone[], delays_s double precision[] DEFAULT NULL::double precision[], max_tries integer[] DEFAULT NULL::integer[], traces text[] DEFAULT NULL::text[], places text[] DEFAULT NULL::text[], execution_ids text[] DEFAULT NULL::text[], parent_ids uuid[] DEFAULT NULL::uuid[], batch_ids uuid[] DEFAULT NULL::uuid[], dedupe_windows_s double precision[] DEFAULT NULL::double precision[], at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS TABLE(number integer, id uuid, created boolean)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
    clock   timestamptz := coalesce(at, now());
    base    timestamptz := coalesce(at, clock_timestamp());
    tail    text := "rota".uuid_v7_tail();
    new_ids uuid[] := ARRAY(SELECT ("rota".uuid_v7_head(base, n) || tail)::uuid
                            FROM generate_series(1, cardinality(kinds)) AS n);
    holders uuid[] := new_ids;
    missing uuid[] := new_ids;
    allowed uuid[];  -- null: all of them, as in the first round without keys that outlive their job
    added   uuid[];
    changes boolean := dedupe_scopes && ARRAY['replace', 'merge', 'debounce'];
    job     record;
    holder  uuid;
    stored  jsonb;
BEGIN
    IF changes THEN
        missing := ARRAY(SELECT j.id FROM unnest(new_ids, dedupe_scopes) AS j(id, scope)
                         WHERE j.scope IS NULL OR j.scope NOT IN ('replace', 'merge', 'debounce'));
        allowed := missing;
    END IF;
    WHILE cardinality(missing) > 0 LOOP
        IF dedupe_scopes && ARRAY['forever', 'throttle'] THEN
            -- In the order of the keys, here and below, so that two callers with the same keys cannot deadlock.
            WITH once AS (
                INSERT INTO "rota".forever_keys AS f (dedupe_key, job_id, created_at)
                SELECT j.key, j.id, clock
                FROM unnest(new_ids, dedupe_keys, dedupe_scopes) WITH ORDINALITY AS j(id, key, scope, n)
                WHERE j.scope = 'forever' AND length(j.key) BETWEEN 1 AND 500 AND j.id = ANY (missing)
                ORDER BY j.key, j.n
                ON CONFLICT DO NOTHING
                RETURNING f.job_id
            ), window_begins AS (
                INSERT INTO "rota".throttle_keys AS t (dedupe_key, job_id, until)
                SELECT DISTINCT ON (j.key) j.key, j.id, clock + make_interval(secs => j.window_s)
                FROM unnest(new_ids, dedupe_keys, dedupe_scopes, dedupe_windows_s)
                     WITH ORDINALITY AS j(id, key, scope, window_s, n)
                WHERE j.scope = 'throttle' AND length(j.key) BETWEEN 1 AND 500 AND j.id = ANY (missing)
                  AND j.window_s > 0 AND j.window_s <= 3155760000
                  -- Behind all forever keys: else the first row read would say which sort is taken first.
                  AND (SELECT count(*) FROM once) >= 0
                ORDER BY j.key, j.n
                ON CONFLICT (dedupe_key) DO UPDATE SET job_id = EXCLUDED.job_id, until = EXCLUDED.until
                WHERE t.until <= clock
                RETURNING t.job_id
            )
            SELECT coalesce(array_agg(j.id), '{}')
            FROM unnest(new_ids, dedupe_scopes) AS j(id, scope)
            WHERE j.id = ANY (missing)
              AND CASE j.scope WHEN 'forever' THEN j.id IN (SELECT once.job_id FROM once)
                               WHEN 'throttle' THEN j.id IN (SELECT window_begins.job_id FROM window_begins)
                               ELSE true END
            INTO allowed;
        END IF;
        WITH job AS (
            INSERT INTO "rota".open_jobs AS o
                (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                 execution_id, parent_id, batch_id, created_at)
            SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant, j.key, j.scope,
                   coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0))), j.tries, j.trace,
                   coalesce(j.place, 'worker'), j.execution_id, j.parent_id, j.batch_id, clock
            FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters,
                        delays_s, enqueue_many.max_tries, traces, places, execution_ids, parent_ids, batch_ids,
                        dedupe_windows_s)
                 WITH ORDINALITY AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries,
                                      trace, place, execution_id, parent_id, batch_id, window_s, n)
            WHERE (allowed IS NULL OR j.id = ANY (allowed))
              AND "rota".job_ok(j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place,
                                     j.window_s)
            ORDER BY j.scope, j.key, j.n
            ON CONFLICT DO NOTHING
            RETURNING o.id
        )
        SELECT coalesce(array_agg(job.id), '{}') FROM job INTO added;
        EXIT WHEN cardinality(added) = cardinality(missing);

        missing := ARRAY(SELECT unnest(missing) EXCEPT SELECT unnest(added));
        -- Still missing: a job that is refused, or one whose key another job holds.
        PERFORM "rota".refuse_job(j.n, j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place,
                                     j.window_s)
        FROM unnest(new_ids, kinds, payloads, dedupe_keys, dedupe_scopes, run_afters, delays_s,
                    enqueue_many.max_tries, places, dedupe_windows_s)
             WITH ORDINALITY AS j(id, kind, payload, key, scope, run_after, delay_s, tries, place, window_s, n)
        WHERE j.id = ANY (missing)
          AND NOT "rota".job_ok(j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place,
                                     j.window_s)
        ORDER BY j.n LIMIT 1;
        -- A holder that ended since then has left its key free: such a job is tried again.
        SELECT array_agg(coalesce(held.id, j.holder) ORDER BY j.n),
               array_agg(j.id) FILTER (WHERE held.id IS NULL AND j.id = ANY (missing))
        FROM unnest(new_ids, holders, dedupe_keys, dedupe_scopes) WITH ORDINALITY AS j(id, holder, key, scope, n)
        LEFT JOIN LATERAL (
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE j.scope = 'open' AND o.dedupe_scope = 'open' AND o.dedupe_key = j.key
            UNION ALL
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE j.scope = 'queued' AND o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = j.key
            UNION ALL
            SELECT f.job_id FROM "rota".forever_keys AS f WHERE j.scope = 'forever' AND f.dedupe_key = j.key
            UNION ALL
            SELECT t.job_id FROM "rota".throttle_keys AS t WHERE j.scope = 'throttle' AND t.dedupe_key = j.key
        ) AS held ON j.id = ANY (missing)
        INTO holders, missing;
        allowed := missing;
    END LOOP;

    IF changes THEN
        -- One by one, because several of them may go into the same job; in the order of their keys.
        FOR job IN
            SELECT j.* FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes,
                                   run_afters, delays_s, enqueue_many.max_tries, traces, places, execution_ids,
                                   parent_ids, batch_ids, dedupe_windows_s)
                 WITH ORDINALITY AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries,
                                      trace, place, execution_id, parent_id, batch_id, window_s, n)
            WHERE j.scope IN ('replace', 'merge', 'debounce')
            ORDER BY j.key, j.n
        LOOP
            IF NOT "rota".job_ok(job.kind, job.payload, job.key, job.scope, job.run_after, job.delay_s, job.tries,
                                    job.place, job.window_s) THEN
                PERFORM "rota".refuse_job(job.n, job.kind, job.payload, job.key, job.scope, job.run_after,
                                             job.delay_s, job.tries, job.place, job.window_s);
            END IF;
            INSERT INTO "rota".open_jobs AS o
                (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                 execution_id, parent_id, batch_id, created_at)
            VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, 'queued',
                    coalesce(job.run_after, clock + make_interval(secs => coalesce(job.delay_s, 0))), job.tries,
                    job.trace, coalesce(job.place, 'worker'), job.execution_id, job.parent_id, job.batch_id, clock)
            ON CONFLICT (dedupe_key) WHERE dedupe_scope = 'queued' AND state = 'queued' DO UPDATE
            SET payload = CASE job.scope WHEN 'merge' THEN "rota".merged(o.payload, EXCLUDED.payload)
                                         ELSE EXCLUDED.payload END,
                priority = greatest(o.priority, EXCLUDED.priority),
                -- least() passes over a null: a debounce without an end.
                run_after = CASE job.scope
                    WHEN 'debounce'
                        THEN least(EXCLUDED.run_after, o.created_at + make_interval(secs => job.window_s))
                    ELSE least(o.run_after, EXCLUDED.run_after) END,
                tries = 0,
                last_error = NULL
            RETURNING o.id, o.payload INTO holder, stored;
            IF pg_column_size(stored) > 33554432 THEN
                PERFORM "rota".refuse_job(job.n, job.kind, stored, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
            END IF;
            holders[job.n] := holder;
        END LOOP;
    END IF;

    PERFORM "rota".wake(array_agg(j.kind), clock)
    FROM unnest(kinds, run_afters, delays_s) AS j(kind, run_after, delay_s)
    WHERE (j.run_after IS NULL OR j.run_after <= clock) AND coalesce(j.delay_s, 0) = 0;
    RETURN QUERY
    SELECT j.n::integer, j.holder, j.holder = j.id
    FROM unnest(new_ids, holders) WITH ORDINALITY AS j(id, holder, n);
END
$$;


--
-- Name: finish_each(uuid[], bigint[], text[], text[], jsonb[], jsonb[], timestamp with time zone, text[], text, integer[], uuid[]); Type: PROCEDURE; Schema: rota; Owner: -
--

CREATE PROCEDURE rota.finish_each(IN ids uuid[], IN epochs bigint[], IN outcomes text[], IN errors text[], IN results jsonb[], IN moved jsonb[], IN over_at timestamp with time zone, IN hows text[], IN held_by text, INOUT refused integer[] DEFAULT NULL::integer[], INOUT batches uuid[] DEFAULT NULL::uuid[])
    LANGUAGE plpgsql
    AS $$
DECLARE
    bare  boolean := 1 = ALL (epochs) AND num_nonnulls(outcomes, errors, results, moved) = 0;
    usual boolean;
BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        IF bare THEN
            WITH ended AS (
                DELETE FROM "rota".open_jobs AS j
                WHERE j.id = ids[n] AND j.lease_epoch = 1 AND j.state || '' = 'leased'
                  AND j.leased_by = coalesce(held_by, j.leased_by) AND j.batch_id IS NULL
                RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries,
                          kind, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace,
                          payload, progress, parent_id
            )
            INSERT INTO "rota".ended_jobs
                (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                 place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                 progress, parent_id, finished_at, state)
            SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended;
            -- One that is of a batch, or refused, goes the way of all others.
            IF FOUND THEN
                COMMIT;
                CONTINUE;
            END IF;
        END IF;
        WITH ended AS (
            DELETE FROM "rota".open_jobs AS j
            WHERE j.id = ids[n] AND j.lease_epoch = epochs[n] AND j.state || '' = 'leased'
              AND j.leased_by = coalesce(held_by, j.leased_by)
            RETURNING j.*
        )
        INSERT INTO "rota".ended_jobs AS e
            (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries,
             kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, result, parent_id, batch_id)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id
        FROM ended
        RETURNING e.lease_epoch = 1 AND e.state = 'done' AND e.batch_id IS NULL INTO usual;
        IF usual IS NOT TRUE THEN
            IF FOUND THEN
                INSERT INTO "rota".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error)
                SELECT e.id, e.lease_epoch, e.started_at, e.heartbeat_at, e.finished_at, e.leased_by,
                       coalesce(hows[n], e.state), errors[n]
                FROM "rota".ended_jobs AS e
                WHERE e.id = ids[n] AND e.started_at IS NOT NULL AND (e.lease_epoch > 1 OR e.state <> 'done');
                SELECT array_remove(batches || e.batch_id, NULL) INTO batches
                FROM "rota".ended_jobs AS e WHERE e.id = ids[n];
            ELSE
                refused := refused || n;
            END IF;
        END IF;
        COMMIT;
    END LOOP;
END $$;


--
-- Name: job_ok(text, jsonb, text, text, timestamp with time zone, double precision, integer, text, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_ok(kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamp with time zone, delay_s double precision, max_tries integer, place text, dedupe_window_s double precision) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT kind IS NOT NULL AND length(kind) BETWEEN 1 AND 200
       AND payload IS NOT NULL AND pg_column_size(payload) <= 33554432
       AND (dedupe_key IS NULL) = (dedupe_scope IS NULL)
       AND (dedupe_key IS NULL
            OR length(dedupe_key) BETWEEN 1 AND 500
               AND dedupe_scope IN ('open', 'queued', 'forever', 'throttle', 'replace', 'merge', 'debounce'))
       -- Python knows no times beyond: a job with one could be claimed, but not read.
       AND (run_after IS NULL OR run_after >= '0001-01-01 00:00+00' AND run_after < '10000-01-01 00:00+00')
       AND (delay_s IS NULL OR delay_s BETWEEN 0 AND 3155760000)
       AND (max_tries IS NULL OR max_tries BETWEEN 1 AND 1000)
       AND (place IS NULL OR place IN ('worker', 'CloudPool', 'OrgRunner'))
       AND CASE WHEN dedupe_window_s IS NULL THEN dedupe_scope IS DISTINCT FROM 'throttle'
                ELSE coalesce(dedupe_scope IN ('throttle', 'debounce'), false)
                     AND dedupe_window_s > 0 AND dedupe_window_s <= 3155760000 END
$$;


--
-- Name: merged(jsonb, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.merged(old jsonb, new jsonb) RETURNS jsonb
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE
        WHEN jsonb_typeof(old) = 'array' AND jsonb_typeof(new) = 'array' THEN old || new
        WHEN jsonb_typeof(old) = 'object' AND jsonb_typeof(new) = 'object' THEN old || new || coalesce((
            SELECT jsonb_object_agg(later.key, sooner.value || later.value)
            FROM jsonb_each(old) AS sooner JOIN jsonb_each(new) AS later ON later.key = sooner.key
            WHERE jsonb_typeof(sooner.value) = 'array' AND jsonb_typeof(later.value) = 'array'), '{}')
        ELSE new END
$$;


--
-- Name: overlap_s(uuid, bigint, text, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.overlap_s(job_id uuid, epoch bigint, holder text, stopped_at timestamp with time zone, at timestamp with time zone) RETURNS double precision
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $_$
    SELECT coalesce(sum(greatest(0, extract(epoch FROM
               least($4, later.stopped_at) - later.started_at)::double precision)), 0)
    FROM (
        SELECT t.started_at, coalesce(t.stopped_at, t.ended_at) AS stopped_at
        FROM "rota".tries AS t
        WHERE t.job_id = $1 AND t.epoch > $2 AND t.holder <> $3
        UNION ALL
        -- The view, which whoever reads jobs may read.
        SELECT j.started_at, coalesce($5, now())
        FROM "rota".jobs AS j
        WHERE j.id = $1 AND j.lease_epoch > $2 AND j.state || '' = 'leased' AND j.leased_by <> $3
    ) AS later
    WHERE $4 IS NOT NULL
$_$;


--
-- Name: refuse_job(bigint, text, jsonb, text, text, timestamp with time zone, double precision, integer, text, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.refuse_job(number bigint, kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamp with time zone, delay_s double precision, max_tries integer, place text, dedupe_window_s double precision) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format('rota: job %s of this enqueue %s',
        number, CASE
            WHEN kind IS NULL OR length(kind) NOT BETWEEN 1 AND 200
                THEN 'has no usable kind: give a name of 1 to 200 characters'
            WHEN payload IS NULL
                THEN 'has no payload: give JSON, such as ''{}'''
            WHEN pg_column_size(payload) > 33554432
                THEN 'has a payload over 32 MiB: store the bytes elsewhere and enqueue their address'
            WHEN max_tries NOT BETWEEN 1 AND 1000
                THEN 'has a max_tries outside 1 to 1000'
            WHEN place NOT IN ('worker', 'CloudPool', 'OrgRunner')
                THEN 'has an unknown place: give worker, CloudPool or OrgRunner'
            WHEN run_after < '0001-01-01 00:00+00' OR run_after >= '10000-01-01 00:00+00'
                THEN 'has a run_after outside the years 1 to 9999'
            WHEN delay_s NOT BETWEEN 0 AND 3155760000
                THEN 'has a delay_s outside 0 to 3155760000 (a hundred years)'
            WHEN dedupe_scope NOT IN ('open', 'queued', 'forever', 'throttle', 'replace', 'merge', 'debounce')
                THEN 'has an unknown dedupe_scope: give open, queued, forever, throttle, replace, merge or debounce'
            WHEN dedupe_key IS NULL OR dedupe_scope IS NULL OR length(dedupe_key) NOT BETWEEN 1 AND 500
                THEN 'needs a dedupe_key of 1 to 500 characters together with a dedupe_scope'
            WHEN dedupe_window_s IS NULL
                THEN 'needs a dedupe_window_s: throttle adds at most one job in so many seconds'
            WHEN dedupe_scope NOT IN ('throttle', 'debounce')
                THEN 'has a dedupe_window_s, which only throttle and debounce know'
            ELSE 'has a dedupe_window_s outside 0 to 3155760000 (a hundred years)'
        END);
END
$$;


--
-- Name: slice_at(timestamp with time zone, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.slice_at(at timestamp with time zone, window_s double precision) RETURNS timestamp with time zone
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT to_timestamp(floor(extract(epoch FROM at)::double precision * 60 / window_s) * window_s / 60)
$$;


--
-- Name: succeed(uuid[], text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.succeed(ids uuid[], holder text, over_at timestamp with time zone, OUT refused uuid[], OUT batches uuid[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_bitmapscan TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    written uuid[];
BEGIN
    WITH ended AS (
        DELETE FROM "rota".open_jobs AS j
        WHERE j.id = ANY (ids) AND j.lease_epoch = 1 AND j.state || '' = 'leased'
          AND j.leased_by = coalesce(holder, j.leased_by)
        RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                  place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                  progress, parent_id, batch_id
    ), kept AS (
        INSERT INTO "rota".ended_jobs
            (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
             place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, parent_id, batch_id, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $$;


--
-- Name: uuid_v7_head(timestamp with time zone, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.uuid_v7_head(at timestamp with time zone, step integer) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
    FROM (SELECT (extract(epoch FROM at) * 1000000)::bigint + step AS us) AS clock
$$;


--
-- Name: uuid_v7_tail(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.uuid_v7_tail() RETURNS text
    LANGUAGE sql PARALLEL SAFE
    AS $$
    SELECT right(replace(gen_random_uuid()::text, '-', ''), 16)
$$;


--
-- Name: wake(text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake(kinds text[], at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF EXISTS (SELECT FROM "rota".waiting AS w WHERE w.until > coalesce(at, now()) AND w.kinds && wake.kinds) THEN
        PERFORM pg_notify('rota_wake', kind) FROM (SELECT DISTINCT unnest(wake.kinds) AS kind) AS woken;
    END IF;
END
$$;


--
-- Name: batches; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.batches (
    id uuid NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    ended_at timestamp with time zone,
    jobs integer NOT NULL,
    done integer,
    failed integer,
    cancelled integer,
    expired integer,
    then_kind text,
    then_payload jsonb,
    then_priority integer,
    then_tenant text,
    then_max_tries integer,
    then_trace text,
    then_id uuid
);


--
-- Name: disabled_organisations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.disabled_organisations (
    org_id text NOT NULL,
    disabled_at timestamp with time zone NOT NULL,
    reason text
);


--
-- Name: ended_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.ended_jobs (
    id uuid NOT NULL,
    run_after timestamp with time zone NOT NULL,
    created_at timestamp with time zone NOT NULL,
    started_at timestamp with time zone,
    heartbeat_at timestamp with time zone,
    finished_at timestamp with time zone NOT NULL,
    lease_epoch bigint NOT NULL,
    priority integer NOT NULL,
    tries integer NOT NULL,
    max_tries integer,
    kind text NOT NULL,
    state text NOT NULL,
    place text NOT NULL,
    tenant text,
    dedupe_key text,
    dedupe_scope text,
    leased_by text,
    last_error text,
    execution_id text,
    trace text,
    payload jsonb NOT NULL,
    progress jsonb,
    result jsonb,
    parent_id uuid,
    batch_id uuid,
    runs_until timestamp with time zone
)
WITH (fillfactor='100', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='50000', autovacuum_vacuum_insert_scale_factor='0', autovacuum_vacuum_insert_threshold='500000');


--
-- Name: forever_keys; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.forever_keys (
    dedupe_key text NOT NULL,
    job_id uuid NOT NULL,
    created_at timestamp with time zone NOT NULL
);


--
-- Name: gateways; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.gateways (
    instance text NOT NULL,
    address text NOT NULL,
    seen_at timestamp with time zone NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


--
-- Name: job_logs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.job_logs (
    job_id uuid NOT NULL,
    epoch bigint NOT NULL,
    number integer NOT NULL,
    logged_at timestamp with time zone NOT NULL,
    level text NOT NULL,
    event text NOT NULL,
    fields jsonb
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Name: jobs; Type: VIEW; Schema: rota; Owner: -
--

CREATE VIEW rota.jobs AS
 SELECT open_jobs.id,
    open_jobs.kind,
    open_jobs.tenant,
    open_jobs.payload,
    open_jobs.priority,
    open_jobs.dedupe_key,
    open_jobs.dedupe_scope,
    open_jobs.run_after,
    open_jobs.state,
    open_jobs.leased_by,
    open_jobs.lease_epoch,
    open_jobs.lease_until,
    open_jobs.heartbeat_at,
    open_jobs.tries,
    open_jobs.max_tries,
    open_jobs.last_error,
    open_jobs.created_at,
    open_jobs.started_at,
    NULL::timestamp with time zone AS finished_at,
    NULL::jsonb AS result,
    open_jobs.progress,
    open_jobs.trace,
    open_jobs.place,
    open_jobs.execution_id,
    open_jobs.cancel_asked_at,
    open_jobs.parent_id,
    open_jobs.batch_id
   FROM rota.open_jobs
UNION ALL
 SELECT ended_jobs.id,
    ended_jobs.kind,
    ended_jobs.tenant,
    ended_jobs.payload,
    ended_jobs.priority,
    ended_jobs.dedupe_key,
    ended_jobs.dedupe_scope,
    ended_jobs.run_after,
    ended_jobs.state,
    ended_jobs.leased_by,
    ended_jobs.lease_epoch,
    NULL::timestamp with time zone AS lease_until,
    ended_jobs.heartbeat_at,
    ended_jobs.tries,
    ended_jobs.max_tries,
    ended_jobs.last_error,
    ended_jobs.created_at,
    ended_jobs.started_at,
    ended_jobs.finished_at,
    ended_jobs.result,
    ended_jobs.progress,
    ended_jobs.trace,
    ended_jobs.place,
    ended_jobs.execution_id,
    NULL::timestamp with time zone AS cancel_asked_at,
    ended_jobs.parent_id,
    ended_jobs.batch_id
   FROM rota.ended_jobs;


--
-- Name: migrations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.migrations (
    number integer NOT NULL,
    name text NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL,
    applied_by text NOT NULL
);


--
-- Name: pairing_codes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pairing_codes (
    selector text NOT NULL,
    code_hash bytea NOT NULL,
    org_id text NOT NULL,
    name text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    used_at timestamp with time zone,
    device_id text
);


--
-- Name: passes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.passes (
    name text NOT NULL,
    schedule text NOT NULL,
    priority integer NOT NULL,
    due_at timestamp with time zone NOT NULL,
    created_at timestamp with time zone NOT NULL,
    missing_since timestamp with time zone,
    removed_at timestamp with time zone,
    extra boolean NOT NULL
);


--
-- Name: pauses; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pauses (
    scope text NOT NULL,
    name text NOT NULL,
    note text,
    paused_by text NOT NULL,
    paused_at timestamp with time zone NOT NULL,
    until timestamp with time zone,
    CONSTRAINT pauses_scope CHECK (((scope = ANY (ARRAY['kind'::text, 'tenant'::text, 'all'::text])) AND ((scope = 'all'::text) = (name = ''::text))))
);


--
-- Name: pool_credentials; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pool_credentials (
    credential_hash bytea NOT NULL,
    created_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone
);


--
-- Name: retention; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.retention (
    kind text NOT NULL,
    keep_s double precision,
    keep_failed_s double precision
);


--
-- Name: runner_audit; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_audit (
    id bigint NOT NULL,
    at timestamp with time zone NOT NULL,
    org_id text,
    event text NOT NULL,
    runner_id text,
    job_id uuid,
    detail text
);


--
-- Name: runner_audit_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.runner_audit ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.runner_audit_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: runner_devices; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_devices (
    device_id text NOT NULL,
    org_id text NOT NULL,
    name text NOT NULL,
    public_key bytea NOT NULL,
    previous_key bytea,
    previous_until timestamp with time zone,
    capabilities jsonb,
    created_at timestamp with time zone NOT NULL,
    seen_at timestamp with time zone,
    revoked_at timestamp with time zone,
    CONSTRAINT runner_devices_key CHECK ((octet_length(public_key) = 32))
);


--
-- Name: runner_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_jobs (
    job_id uuid NOT NULL,
    idempotency_key text NOT NULL,
    execution_id text NOT NULL,
    execution_job uuid,
    execution_epoch bigint,
    runtime_digest text,
    fontset_version text,
    fontset_key numeric[],
    output_bytes_max bigint NOT NULL,
    timeout_s integer NOT NULL,
    idle_s integer NOT NULL,
    one_shot boolean NOT NULL,
    runner_id text,
    gateway_instance text,
    session_id uuid,
    accepted_at timestamp with time zone,
    deadline_at timestamp with time zone,
    cancel_reason text,
    failure_class text,
    failure_code text,
    failure_retryable boolean,
    claimed_class text,
    staging_next bigint DEFAULT 0 NOT NULL,
    usage_recorded boolean DEFAULT false NOT NULL,
    created_at timestamp with time zone NOT NULL
)
WITH (fillfactor='80');


--
-- Name: runner_nonces; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_nonces (
    device_id text NOT NULL,
    nonce text NOT NULL,
    seen_at timestamp with time zone NOT NULL
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: runner_rejections; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_rejections (
    job_id uuid NOT NULL,
    runner_id text NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: runner_sessions; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_sessions (
    session_id uuid NOT NULL,
    job_id uuid NOT NULL,
    lease_epoch bigint NOT NULL,
    execution_id text NOT NULL,
    runner_id text NOT NULL,
    gateway_instance text NOT NULL,
    opened_at timestamp with time zone NOT NULL,
    closed_at timestamp with time zone,
    closed_reason text
);


--
-- Name: servers; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.servers (
    holder text NOT NULL,
    host text NOT NULL,
    pid integer NOT NULL,
    version text NOT NULL,
    role text NOT NULL,
    settings_digest text NOT NULL,
    kinds jsonb NOT NULL,
    running jsonb NOT NULL,
    passes jsonb NOT NULL,
    draining boolean NOT NULL,
    started_at timestamp with time zone NOT NULL,
    seen_at timestamp with time zone NOT NULL,
    limits jsonb DEFAULT '{}'::jsonb NOT NULL,
    facts jsonb DEFAULT '{}'::jsonb NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


--
-- Name: starts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.starts (
    kind text NOT NULL,
    slice_at timestamp with time zone NOT NULL,
    jobs integer NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='500', autovacuum_vacuum_scale_factor='0');


--
-- Name: throttle_keys; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.throttle_keys (
    dedupe_key text NOT NULL,
    job_id uuid NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: tries; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.tries (
    job_id uuid NOT NULL,
    epoch bigint NOT NULL,
    started_at timestamp with time zone NOT NULL,
    progress_at timestamp with time zone,
    ended_at timestamp with time zone NOT NULL,
    stopped_at timestamp with time zone,
    holder text NOT NULL,
    ended text NOT NULL,
    error text,
    CONSTRAINT tries_ended CHECK ((ended = ANY (ARRAY['done'::text, 'failed'::text, 'cancelled'::text, 'retry'::text, 'stopped'::text, 'killed'::text, 'fenced'::text, 'lost'::text, 'given_back'::text, 'snoozed'::text, 'yielded'::text])))
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Name: usage_records; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.usage_records (
    job_id uuid NOT NULL,
    org_id text NOT NULL,
    target text NOT NULL,
    job_type text NOT NULL,
    units jsonb NOT NULL,
    credits numeric NOT NULL,
    outcome text NOT NULL,
    failure_class text,
    recorded_at timestamp with time zone NOT NULL
);


--
-- Name: waiting; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.waiting (
    holder text NOT NULL,
    kinds text[] NOT NULL,
    until timestamp with time zone NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


--
-- Data for Name: batches; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.batches (id, created_at, ended_at, jobs, done, failed, cancelled, expired, then_kind, then_payload, then_priority, then_tenant, then_max_tries, then_trace, then_id) VALUES ('3261f45d-dee3-4d81-8064-6f6a8fb9bb2a', '2026-12-25 23:05:38.597184+00', NULL, 2, NULL, NULL, NULL, NULL, 'printed', '{}', 0, NULL, NULL, NULL, NULL);


--
-- Data for Name: disabled_organisations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.disabled_organisations (org_id, disabled_at, reason) VALUES ('banned', '2026-12-25 23:05:35.060105+00', NULL);


--
-- Data for Name: ended_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e809-73b6-8ac5-16f1845263e2', '2026-12-26 00:05:38.56919+00', '2026-12-25 23:05:38.56919+00', NULL, NULL, '2026-12-25 23:05:38.59527+00', 0, 0, 0, NULL, 'page', 'cancelled', 'worker', NULL, NULL, NULL, NULL, 'not needed', NULL, NULL, '0', NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e7f0-7aa7-a5b3-b8c49c49f332', '2026-12-25 23:05:38.538639+00', '2026-12-25 23:05:38.538639+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:42.058639+00', 1, 0, 1, 3, 'invoice', 'done', 'worker', 'acme', 'order-1', 'forever', 'host:27081:425d7e35', NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 1, "placed_at": "2026-03-01T12:00:00Z"}', '{"text": "half", "fraction": 0.5}', '"1: 19.90 on 2026-03-01 für Zoë"', NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e802-7ae1-bac3-d59db6e2961a', '2026-12-25 23:05:38.56217+00', '2026-12-25 23:05:38.56217+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:42.058639+00', 1, 5, 1, 3, 'invoice', 'done', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 2, "placed_at": "2026-03-01T12:00:00Z"}', '{"text": "half", "fraction": 0.5}', '"2: 19.90 on 2026-03-01 für Zoë"', '01a2af73-e7f0-7aa7-a5b3-b8c49c49f332', NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e82c-74c0-b8b8-bf5631075854', '2026-12-25 23:05:38.597184+00', '2026-12-25 23:05:38.597184+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:42.07209+00', 1, 0, 1, 3, 'page', 'done', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', NULL, NULL, NULL, '1', NULL, '1', NULL, '3261f45d-dee3-4d81-8064-6f6a8fb9bb2a', NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-f576-721c-845b-369a35f07737', '2026-12-25 23:05:41.773738+00', '2026-12-25 23:05:42.006131+00', '2026-12-25 23:05:42.040412+00', '2026-12-25 23:05:42.040412+00', '2026-12-25 23:05:42.072572+00', 1, 0, 1, 3, 'cleanup', 'done', 'worker', NULL, 'pass:cleanup', 'open', 'host:27081:425d7e35', NULL, NULL, NULL, '{"due_at": "2026-12-25T23:05:41.773738Z"}', NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e804-76b4-8d67-ae068124c7a3', '2026-12-25 23:05:38.564378+00', '2026-12-25 23:05:38.564378+00', '2026-12-25 23:05:41.98767+00', '2026-12-25 23:05:41.98767+00', '2026-12-25 23:05:42.428118+00', 1, 0, 1, 3, 'shout', 'done', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', NULL, NULL, NULL, '"first"', NULL, '"FIRST"', NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e803-78fd-9a8a-d29516fcac8d', '2026-12-25 23:05:42.211704+00', '2026-12-25 23:05:38.563514+00', '2026-12-25 23:05:43.024108+00', '2026-12-25 23:05:43.024108+00', '2026-12-25 23:05:43.030582+00', 2, 0, 2, 2, 'charge', 'failed', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', 'ValueError: card declined (shop.py:41)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-f561-7cf1-bc89-f7e187bd6349', '2026-12-25 23:05:41.985927+00', '2026-12-25 23:05:41.985927+00', '2026-12-25 23:05:42.020111+00', '2026-12-25 23:05:42.020111+00', '2026-12-25 23:05:43.132211+00', 1, 0, 1, 2, 'video.compile', 'expired', 'CloudPool', 'default', NULL, NULL, 'runner:pool:pool-1', 'The session ended: session_idle.', '01a2af73-e808-7cb4-8523-faab7fdc462d', NULL, '{"stepId": "session-1", "executionId": "01a2af73-e808-7cb4-8523-faab7fdc462d"}', NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e808-73b6-a02a-a66c0cbb250f', '2026-12-25 23:05:38.568153+00', '2026-12-25 23:05:38.568153+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:43.340684+00', 1, 0, 1, 3, 'fetch', 'done', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', NULL, NULL, NULL, '"CloudPool"', NULL, '"stored by the release"', NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-f561-765e-888d-8639d0c4d6eb', '2026-12-25 23:05:41.99497+00', '2026-12-25 23:05:41.99497+00', '2026-12-25 23:05:43.122271+00', '2026-12-25 23:05:43.122271+00', '2026-12-25 23:05:43.354946+00', 1, 0, 1, 2, 'video.compile', 'done', 'CloudPool', 'default', NULL, NULL, 'runner:pool:pool-1', NULL, '01a2af73-e808-73b6-a02a-a66c0cbb250f', NULL, '{"stepId": "session-1", "executionId": "01a2af73-e808-73b6-a02a-a66c0cbb250f"}', '{"opId": "2e9a9aa7-32f6-4c41-949f-73ee69bf9d40", "stage": "stage", "detail": "21 bytes", "percent": 100.0}', NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until) VALUES ('01a2af73-e808-7cb4-8523-faab7fdc462d', '2026-12-25 23:05:38.568709+00', '2026-12-25 23:05:38.568709+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:45.156944+00', 1, 0, 1, 1, 'abandon', 'failed', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', 'SessionLost: The session is lost: closed: session_lost. Open a new one. (gateway_client.py:186)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL);


--
-- Data for Name: forever_keys; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.forever_keys (dedupe_key, job_id, created_at) VALUES ('order-1', '01a2af73-e7f0-7aa7-a5b3-b8c49c49f332', '2026-12-25 23:05:38.538639+00');


--
-- Data for Name: gateways; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.gateways (instance, address, seen_at) VALUES ('host:26355:2ba51338', 'http://127.0.0.1:30021', '2026-12-25 23:05:59.75669+00');


--
-- Data for Name: job_logs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2af73-e7f0-7aa7-a5b3-b8c49c49f332', 1, 1, '2026-12-25 23:05:41.791488+00', 'info', 'invoice written', '{"number": 1}');
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2af73-e802-7ae1-bac3-d59db6e2961a', 1, 1, '2026-12-25 23:05:41.791067+00', 'info', 'invoice written', '{"number": 2}');


--
-- Data for Name: migrations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (1, 'jobs', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (2, 'flow', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (3, 'tries', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (4, 'servers', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (5, 'limits', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (6, 'seeing', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (7, 'runners', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (8, 'ends', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (9, 'organisations', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (10, 'facts', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (11, 'one_by_one', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (12, 'successes', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (13, 'retention', '2026-12-25 23:05:21.760964+00', '0.1.0');
INSERT INTO rota.migrations (number, name, applied_at, applied_by) VALUES (14, 'successes_alone', '2026-12-25 23:05:21.760964+00', '0.1.0');


--
-- Data for Name: open_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af73-e82c-74c4-b8b8-bf5631075854', '2026-12-25 23:05:38.597184+00', '2026-12-25 23:05:38.597184+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'page', 'queued', 'worker', 'late', NULL, NULL, NULL, NULL, NULL, NULL, '2', NULL, NULL, '3261f45d-dee3-4d81-8064-6f6a8fb9bb2a', false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af73-f59b-7368-9717-5782acf08606', '2026-12-26 02:00:00+00', '2026-12-25 23:05:42.043212+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'report', 'queued', 'worker', NULL, 'pass:report', 'open', NULL, NULL, NULL, NULL, '{"due_at": "2026-12-26T02:00:00.000000Z"}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af73-e803-7fae-83ba-cf3454976130', '2026-12-25 23:05:38.563927+00', '2026-12-25 23:05:38.563927+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:59.808098+00', '2026-12-25 23:07:59.808098+00', NULL, 1, 0, 1, 3, 'crunch', 'leased', 'worker', NULL, NULL, NULL, 'host:27081:425d7e35', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4ce2-7181-ad99-c0cbd3cb768b', '2026-12-25 23:06:04.380107+00', '2026-12-25 23:06:04.380107+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'invoice', 'queued', 'worker', NULL, 'order-3', 'open', NULL, NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 3, "placed_at": "2026-03-01T12:00:00Z"}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4cf8-730a-b830-c98774c6d665', '2026-12-25 23:06:04.408083+00', '2026-12-25 23:06:04.408083+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'queued', 'queued', NULL, NULL, NULL, NULL, '{"queued": 1}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4cfb-71be-822c-8d1eb3285aec', '2026-12-25 23:06:04.411046+00', '2026-12-25 23:06:04.411046+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'replace', 'queued', NULL, NULL, NULL, NULL, '{"replace": 1}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d00-721c-817f-f933bb4ee618', '2026-12-25 23:06:04.416073+00', '2026-12-25 23:06:04.416073+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'merge', 'queued', NULL, NULL, NULL, NULL, '{"merge": [1]}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d03-72cc-9591-423b15ffce3e', '2026-12-25 23:06:05.419114+00', '2026-12-25 23:06:04.419114+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'debounce', 'queued', NULL, NULL, NULL, NULL, '{"debounce": 1}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d0a-7b47-8c68-2f2229c427d0', '2026-12-25 23:06:04.426617+00', '2026-12-25 23:06:04.426617+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'throttle', 'throttle', NULL, NULL, NULL, NULL, '{"throttle": 1}', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d12-7164-bb94-c10ae99befb6', '2100-01-01 00:00:00+00', '2026-12-25 23:06:04.433632+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'page', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '3', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d13-7fd2-9744-52e40dc689ce', '2026-12-25 23:06:04.435941+00', '2026-12-25 23:06:04.435941+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'shout', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '"second"', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d1b-768f-8f29-38c853ab73d5', '2026-12-25 23:06:04.443339+00', '2026-12-25 23:06:04.443339+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'fetch', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '"CloudPool"', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4d1b-7e87-b41a-9064865a1cc3', '2026-12-25 23:06:04.443837+00', '2026-12-25 23:06:04.443837+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'fetch', 'queued', 'worker', 'acme', NULL, NULL, NULL, NULL, NULL, NULL, '"OrgRunner"', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af74-4e68-7f9d-9d27-6914cb66a723', '2026-12-25 23:06:06.807597+00', '2026-12-25 23:06:04.769591+00', NULL, NULL, NULL, NULL, 0, 7, 0, NULL, 'page', 'queued', 'worker', NULL, NULL, NULL, NULL, 'Cancelled by an operator', NULL, NULL, '4', NULL, NULL, NULL, false);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted) VALUES ('01a2af73-f5b8-792b-a166-a793d5091aab', '2026-12-25 23:06:08.86808+00', '2026-12-25 23:05:42.072572+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'cleanup', 'queued', 'worker', NULL, 'pass:cleanup', 'open', NULL, NULL, NULL, NULL, '{"due_at": "2026-12-25T23:06:08.868080Z"}', NULL, NULL, NULL, false);


--
-- Data for Name: pairing_codes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pairing_codes (selector, code_hash, org_id, name, attempts, created_at, expires_at, used_at, device_id) VALUES ('ACFJ', '\xef06a60f47afc9b7ebc5af8d7fa8943c8000da98e928cd00de308471d7a93e4b', 'acme', 'desktop', 1, '2026-12-25 23:05:32.743088+00', '2026-12-25 23:15:32.743088+00', '2026-12-25 23:05:33.278912+00', '879e28ca-ce15-43f3-afe0-e4433a94ff2b');


--
-- Data for Name: passes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, missing_since, removed_at, extra) VALUES ('report', 'cron 0 3 * * * Europe/Berlin', 0, '2026-12-26 02:00:00+00', '2026-12-25 23:05:42.043212+00', NULL, NULL, false);
INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, missing_since, removed_at, extra) VALUES ('cleanup', 'every 86400 s', 0, '2026-12-26 23:05:41.773738+00', '2026-12-25 23:05:42.006131+00', NULL, NULL, true);


--
-- Data for Name: pauses; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pauses (scope, name, note, paused_by, paused_at, until) VALUES ('tenant', 'late', 'asked to wait', 'operator@host', '2026-12-25 23:05:37.21747+00', NULL);
INSERT INTO rota.pauses (scope, name, note, paused_by, paused_at, until) VALUES ('kind', 'echo', 'provider is down', 'operator', '2026-12-25 23:06:04.444337+00', NULL);


--
-- Data for Name: pool_credentials; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pool_credentials (credential_hash, created_at, expires_at) VALUES ('\x2fc47f29ba1b3bce8d9f3c6e0a19706ec03d203db4c7a7c38cc18a7fa5322825', '2026-12-25 23:05:32.126993+00', NULL);


--
-- Data for Name: retention; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: runner_audit; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (1, '2026-12-25 23:05:32.126993+00', NULL, 'pool credential made', NULL, NULL, 'those before end in 86400 s');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (2, '2026-12-25 23:05:32.743088+00', 'acme', 'code made', NULL, NULL, 'desktop');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (3, '2026-12-25 23:05:33.278912+00', 'acme', 'device paired', '879e28ca-ce15-43f3-afe0-e4433a94ff2b', NULL, 'studio');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (4, '2026-12-25 23:05:33.772857+00', 'acme', 'key rotated', '879e28ca-ce15-43f3-afe0-e4433a94ff2b', NULL, 'by the device');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (5, '2026-12-25 23:05:34.384162+00', 'acme', 'device renamed', '879e28ca-ce15-43f3-afe0-e4433a94ff2b', NULL, 'editing room');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (6, '2026-12-25 23:05:35.060105+00', 'banned', 'organisation disabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (7, '2026-12-25 23:05:35.713277+00', 'restored', 'organisation disabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (8, '2026-12-25 23:05:36.47989+00', 'restored', 'organisation enabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (9, '2026-12-25 23:05:38.728154+00', NULL, 'runner connected', 'pool:pool-1', NULL, '0.1.0');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (10, '2026-12-25 23:05:41.985927+00', 'default', 'job created', NULL, '01a2af73-f561-7cf1-bc89-f7e187bd6349', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (11, '2026-12-25 23:05:41.99497+00', 'default', 'job created', NULL, '01a2af73-f561-765e-888d-8639d0c4d6eb', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (12, '2026-12-25 23:05:42.020111+00', 'default', 'job assigned', 'pool:pool-1', '01a2af73-f561-7cf1-bc89-f7e187bd6349', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (13, '2026-12-25 23:05:43.132211+00', 'default', 'job expired', 'pool:pool-1', '01a2af73-f561-7cf1-bc89-f7e187bd6349', 'session_lost');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (14, '2026-12-25 23:05:43.122271+00', 'default', 'job assigned', 'pool:pool-1', '01a2af73-f561-765e-888d-8639d0c4d6eb', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (15, '2026-12-25 23:05:43.354946+00', 'default', 'job done', 'pool:pool-1', '01a2af73-f561-765e-888d-8639d0c4d6eb', NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (16, '2026-12-25 23:06:02.458812+00', NULL, 'runner left', 'pool:pool-1', NULL, 'goodbye');


--
-- Data for Name: runner_devices; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_devices (device_id, org_id, name, public_key, previous_key, previous_until, capabilities, created_at, seen_at, revoked_at) VALUES ('879e28ca-ce15-43f3-afe0-e4433a94ff2b', 'acme', 'editing room', '\x63c48a670c50401020dc22525864e159208acec3115c69e6925ee1a9408e232b', '\xbdb60dae5c8f8885cf4568d636507f83888da50d2e644858921b1a8a5880d8b8', '2026-12-26 23:05:33.772857+00', NULL, '2026-12-25 23:05:33.278912+00', NULL, NULL);


--
-- Data for Name: runner_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at) VALUES ('01a2af73-f561-765e-888d-8639d0c4d6eb', '9c5cdf1991deb79d6d442a324094f2b498075d9cc2a1a13e4bf08368ee96eb6d', '01a2af73-e808-73b6-a02a-a66c0cbb250f', '01a2af73-e808-73b6-a02a-a66c0cbb250f', 1, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:26355:2ba51338', '920cd80a-b23a-4169-9215-0da293d2f0a4', '2026-12-25 23:05:43.153764+00', '2026-12-26 03:05:43.122271+00', NULL, NULL, NULL, NULL, NULL, 0, true, '2026-12-25 23:05:41.99497+00');
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at) VALUES ('01a2af73-f561-7cf1-bc89-f7e187bd6349', 'f04e6eaedfe91f2199d3ab0d7a56c129661b24e63de86834789f0c220b83efeb', '01a2af73-e808-7cb4-8523-faab7fdc462d', '01a2af73-e808-7cb4-8523-faab7fdc462d', 1, NULL, NULL, NULL, 4294967296, 14400, 1, false, 'pool:pool-1', 'host:26355:2ba51338', '192c5c14-7d55-4eaa-8728-070c828921c0', '2026-12-25 23:05:42.120103+00', '2026-12-26 03:05:42.020111+00', NULL, 'platform', 'session_lost', true, NULL, 0, true, '2026-12-25 23:05:41.985927+00');


--
-- Data for Name: runner_nonces; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_nonces (device_id, nonce, seen_at) VALUES ('879e28ca-ce15-43f3-afe0-e4433a94ff2b', 'O8g7hFnczojxeFQ1YIPcu-lQLbKHBoNV', '2026-12-25 23:05:33.764405+00');


--
-- Data for Name: runner_rejections; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: runner_sessions; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('192c5c14-7d55-4eaa-8728-070c828921c0', '01a2af73-f561-7cf1-bc89-f7e187bd6349', 1, '01a2af73-e808-7cb4-8523-faab7fdc462d', 'pool:pool-1', 'host:26355:2ba51338', '2026-12-25 23:05:42.020111+00', '2026-12-25 23:05:43.132211+00', 'session_lost');
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('920cd80a-b23a-4169-9215-0da293d2f0a4', '01a2af73-f561-765e-888d-8639d0c4d6eb', 1, '01a2af73-e808-73b6-a02a-a66c0cbb250f', 'pool:pool-1', 'host:26355:2ba51338', '2026-12-25 23:05:43.122271+00', '2026-12-25 23:05:43.354946+00', 'done');


--
-- Data for Name: servers; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining, started_at, seen_at, limits, facts) VALUES ('host:27081:425d7e35', 'host', 27081, '0.1.0', 'all', 'cdb5c1d07fcf', '{"echo": 10, "page": 10, "fetch": 10, "shout": 1000, "charge": 10, "crunch": 10, "report": 1, "abandon": 10, "cleanup": 1, "invoice": 10, "printed": 10}', '{"crunch": 1}', '{"report": {"priority": 0, "schedule": "cron 0 3 * * * Europe/Berlin", "first_after_s": null}, "cleanup": {"priority": 0, "schedule": "every 86400 s", "first_after_s": 0}}', false, '2026-12-25 23:05:41.773738+00', '2026-12-25 23:05:56.317227+00', '{}', '{"cpus": 0, "exec": {"calls": [], "kinds": {"shout": {"pool": ["upper", "wait"], "share": 3, "slots": 2, "services": ["upper"]}}, "times": {"upper": [0.017245, 0.017245]}, "parked": [], "connected": 1}, "cpu_kinds": {}, "cpus_kept": 0}');


--
-- Data for Name: starts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: throttle_keys; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.throttle_keys (dedupe_key, job_id, until) VALUES ('throttle', '01a2af74-4d0a-7b47-8c68-2f2229c427d0', '2026-12-25 23:07:04.426617+00');


--
-- Data for Name: tries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error) VALUES ('01a2af73-e803-78fd-9a8a-d29516fcac8d', 1, '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:42.111704+00', NULL, 'host:27081:425d7e35', 'retry', 'ValueError: card declined (shop.py:41)');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error) VALUES ('01a2af73-e803-78fd-9a8a-d29516fcac8d', 2, '2026-12-25 23:05:43.024108+00', '2026-12-25 23:05:43.024108+00', '2026-12-25 23:05:43.030582+00', NULL, 'host:27081:425d7e35', 'failed', 'ValueError: card declined (shop.py:41)');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error) VALUES ('01a2af73-e808-7cb4-8523-faab7fdc462d', 1, '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:41.777268+00', '2026-12-25 23:05:45.156944+00', NULL, 'host:27081:425d7e35', 'failed', 'SessionLost: The session is lost: closed: session_lost. Open a new one. (gateway_client.py:186)');


--
-- Data for Name: usage_records; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2af73-f561-765e-888d-8639d0c4d6eb', 'default', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 0}', 1.0000, 'done', NULL, '2026-12-25 23:05:49.749715+00');
INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2af73-f561-7cf1-bc89-f7e187bd6349', 'default', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 0}', 0.0000, 'expired', 'platform', '2026-12-25 23:05:49.749715+00');


--
-- Data for Name: waiting; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.waiting (holder, kinds, until) VALUES ('host:27081:425d7e35', '{invoice,charge,crunch,echo,page,printed,shout,fetch,abandon,cleanup,report}', '2026-12-25 23:06:27.332081+00');


--
-- Name: runner_audit_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.runner_audit_id_seq', 16, true);


--
-- Name: batches batches_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.batches
    ADD CONSTRAINT batches_pkey PRIMARY KEY (id);


--
-- Name: disabled_organisations disabled_organisations_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.disabled_organisations
    ADD CONSTRAINT disabled_organisations_pkey PRIMARY KEY (org_id);


--
-- Name: ended_jobs ended_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.ended_jobs
    ADD CONSTRAINT ended_jobs_pkey PRIMARY KEY (id);


--
-- Name: ended_jobs ended_jobs_state; Type: CHECK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE rota.ended_jobs
    ADD CONSTRAINT ended_jobs_state CHECK ((state = ANY ('{done,failed,cancelled,expired}'::text[]))) NOT VALID;


--
-- Name: forever_keys forever_keys_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.forever_keys
    ADD CONSTRAINT forever_keys_pkey PRIMARY KEY (dedupe_key);


--
-- Name: gateways gateways_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.gateways
    ADD CONSTRAINT gateways_pkey PRIMARY KEY (instance);


--
-- Name: job_logs job_logs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.job_logs
    ADD CONSTRAINT job_logs_pkey PRIMARY KEY (job_id, epoch, number);


--
-- Name: migrations migrations_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.migrations
    ADD CONSTRAINT migrations_pkey PRIMARY KEY (number);


--
-- Name: open_jobs open_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.open_jobs
    ADD CONSTRAINT open_jobs_pkey PRIMARY KEY (id) WITH (fillfactor='45');


--
-- Name: pairing_codes pairing_codes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pairing_codes
    ADD CONSTRAINT pairing_codes_pkey PRIMARY KEY (selector);


--
-- Name: passes passes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.passes
    ADD CONSTRAINT passes_pkey PRIMARY KEY (name);


--
-- Name: pauses pauses_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pauses
    ADD CONSTRAINT pauses_pkey PRIMARY KEY (scope, name);


--
-- Name: pool_credentials pool_credentials_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pool_credentials
    ADD CONSTRAINT pool_credentials_pkey PRIMARY KEY (credential_hash);


--
-- Name: retention retention_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.retention
    ADD CONSTRAINT retention_pkey PRIMARY KEY (kind);


--
-- Name: runner_audit runner_audit_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_audit
    ADD CONSTRAINT runner_audit_pkey PRIMARY KEY (id);


--
-- Name: runner_devices runner_devices_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_devices
    ADD CONSTRAINT runner_devices_pkey PRIMARY KEY (device_id);


--
-- Name: runner_jobs runner_jobs_key; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_jobs
    ADD CONSTRAINT runner_jobs_key UNIQUE (idempotency_key);


--
-- Name: runner_jobs runner_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_jobs
    ADD CONSTRAINT runner_jobs_pkey PRIMARY KEY (job_id);


--
-- Name: runner_nonces runner_nonces_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_nonces
    ADD CONSTRAINT runner_nonces_pkey PRIMARY KEY (device_id, nonce);


--
-- Name: runner_rejections runner_rejections_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_rejections
    ADD CONSTRAINT runner_rejections_pkey PRIMARY KEY (job_id, runner_id);


--
-- Name: runner_sessions runner_sessions_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_sessions
    ADD CONSTRAINT runner_sessions_pkey PRIMARY KEY (session_id);


--
-- Name: servers servers_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.servers
    ADD CONSTRAINT servers_pkey PRIMARY KEY (holder);


--
-- Name: starts starts_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.starts
    ADD CONSTRAINT starts_pkey PRIMARY KEY (kind, slice_at);


--
-- Name: throttle_keys throttle_keys_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.throttle_keys
    ADD CONSTRAINT throttle_keys_pkey PRIMARY KEY (dedupe_key);


--
-- Name: tries tries_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.tries
    ADD CONSTRAINT tries_pkey PRIMARY KEY (job_id, epoch);


--
-- Name: usage_records usage_records_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.usage_records
    ADD CONSTRAINT usage_records_pkey PRIMARY KEY (job_id);


--
-- Name: waiting waiting_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.waiting
    ADD CONSTRAINT waiting_pkey PRIMARY KEY (holder);


--
-- Name: batches_ended; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX batches_ended ON rota.batches USING btree (ended_at) WHERE (ended_at IS NOT NULL);


--
-- Name: batches_open; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX batches_open ON rota.batches USING btree (id) WHERE (ended_at IS NULL);


--
-- Name: ended_jobs_age; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_age ON rota.ended_jobs USING btree (finished_at);


--
-- Name: ended_jobs_batch; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_batch ON rota.ended_jobs USING btree (batch_id) WHERE (batch_id IS NOT NULL);


--
-- Name: ended_jobs_not_done; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_not_done ON rota.ended_jobs USING btree (state, id) WHERE (state <> 'done'::text);


--
-- Name: ended_jobs_parent; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_parent ON rota.ended_jobs USING btree (parent_id) WHERE (parent_id IS NOT NULL);


--
-- Name: open_jobs_batch; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_batch ON rota.open_jobs USING btree (batch_id) WHERE (batch_id IS NOT NULL);


--
-- Name: open_jobs_cancel; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_cancel ON rota.open_jobs USING btree (leased_by) WHERE (cancel_asked_at IS NOT NULL);


--
-- Name: open_jobs_counted; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_counted ON rota.open_jobs USING btree (kind, tenant) WHERE ((state = 'leased'::text) AND counted);


--
-- Name: open_jobs_lease; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_lease ON rota.open_jobs USING btree (lease_until) WHERE (state = 'leased'::text);


--
-- Name: open_jobs_next; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_next ON rota.open_jobs USING btree (kind, priority DESC, run_after, id) WHERE ((state = 'queued'::text) AND (place = 'worker'::text));


--
-- Name: open_jobs_open_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX open_jobs_open_key ON rota.open_jobs USING btree (dedupe_key) WHERE (dedupe_scope = 'open'::text);


--
-- Name: open_jobs_parent; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_parent ON rota.open_jobs USING btree (parent_id) WHERE (parent_id IS NOT NULL);


--
-- Name: open_jobs_queued_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX open_jobs_queued_key ON rota.open_jobs USING btree (dedupe_key) WHERE ((dedupe_scope = 'queued'::text) AND (state = 'queued'::text));


--
-- Name: open_jobs_runner_held; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_runner_held ON rota.open_jobs USING btree (place, tenant) WHERE ((state = 'leased'::text) AND (place <> 'worker'::text));


--
-- Name: open_jobs_runner_next; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_runner_next ON rota.open_jobs USING btree (place, priority DESC, created_at, id) WHERE ((state = 'queued'::text) AND (place <> 'worker'::text));


--
-- Name: open_jobs_turn; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_turn ON rota.open_jobs USING btree (kind, tenant COLLATE "C", priority DESC, run_after, id) WHERE ((state = 'queued'::text) AND (place = 'worker'::text) AND (tenant IS NOT NULL));


--
-- Name: runner_audit_org; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_audit_org ON rota.runner_audit USING btree (org_id, id);


--
-- Name: runner_devices_org; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_devices_org ON rota.runner_devices USING btree (org_id, device_id);


--
-- Name: runner_jobs_execution; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_jobs_execution ON rota.runner_jobs USING btree (execution_id);


--
-- Name: runner_jobs_unrecorded; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_jobs_unrecorded ON rota.runner_jobs USING btree (job_id) WHERE (NOT usage_recorded);


--
-- Name: runner_nonces_seen; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_nonces_seen ON rota.runner_nonces USING brin (seen_at);


--
-- Name: runner_sessions_job; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_sessions_job ON rota.runner_sessions USING btree (job_id);


--
-- Name: runner_sessions_open; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX runner_sessions_open ON rota.runner_sessions USING btree (execution_id) WHERE (closed_at IS NULL);


--
-- Name: throttle_keys_until; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX throttle_keys_until ON rota.throttle_keys USING btree (until);


--
-- Name: tries_stopped; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX tries_stopped ON rota.tries USING btree (job_id) WHERE (stopped_at IS NOT NULL);


--
-- Name: usage_records_org; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX usage_records_org ON rota.usage_records USING btree (org_id, recorded_at);


--
-- PostgreSQL database dump complete
--


