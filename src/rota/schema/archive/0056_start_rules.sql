-- The rules that decide whether a job may start, each as a function that claims, polls, `rota jobs why` and demand
-- share. docs/ARCHITECTURE.md lists them in order. Those written in SQL are inlined.
-- oldest program: 23

-- The pauses that are in force.
CREATE FUNCTION :"schema".active_pauses(at timestamptz) RETURNS SETOF :"schema".pauses LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".pauses AS p WHERE p.until IS NULL OR p.until > at
$$;

-- Those that apply to the jobs of a kind and a tenant.
CREATE FUNCTION :"schema".pauses_of(of_kind text, of_tenant text, at timestamptz)
RETURNS SETOF :"schema".pauses LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".active_pauses(at) AS p
    WHERE p.scope = 'all' OR p.scope = 'kind' AND p.name = of_kind OR p.scope = 'tenant' AND p.name = of_tenant
$$;

-- It is not inlined, so that it costs nothing in a claim that meets no tenant.
CREATE FUNCTION :"schema".paused_tenants(at timestamptz) RETURNS text[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT p.name FROM :"schema".active_pauses(at) AS p WHERE p.scope = 'tenant');
END
$$;

-- Whether a job may run although its tenant is paused: it has only inherited the tenant, and it or its ancestor is one
-- of the `pausers`, from pausing_jobs. One of these jobs may be meant to resume the tenant.
CREATE FUNCTION :"schema".passes_pause(job_id uuid, tenant_from uuid, pausers uuid[])
RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT tenant_from IS NOT NULL AND ARRAY[job_id, tenant_from] && pausers
$$;

-- The priorities that a claim visits, from the highest down to `lowest`: those with a queued job or a claim cursor.
-- cursors[first:last] has the priorities with a cursor, and `mark` is a level's position in `cursors`, or null. If they
-- are in ascending order, no index entry of these priorities is read. `by_tenant` must be a constant.
CREATE FUNCTION :"schema".priority_levels(
    of_kind text, lowest bigint, cursors integer[], first integer, last integer, by_tenant boolean DEFAULT false,
    of_tenant text DEFAULT NULL
) RETURNS TABLE (priority integer, mark integer) LANGUAGE sql STABLE AS $$
    WITH RECURSIVE level(priority, own, skipped) AS (
        SELECT 2147483648, cursors[first:last], first - 1
        UNION ALL
        SELECT coalesce((SELECT o.priority FROM :"schema".open_jobs AS o
                         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                           AND (NOT by_tenant OR o.tenant COLLATE "C" = of_tenant)
                           AND o.priority < level.priority AND o.priority > greatest(level.next_cursor, lowest - 1)
                         ORDER BY o.priority DESC LIMIT 1), level.next_cursor)::bigint, level.own, level.skipped
        FROM (SELECT *, own[width_bucket((priority - 1)::integer, own)] AS next_cursor FROM level) AS level
        WHERE level.priority > lowest
    )
    SELECT level.priority::integer, level.skipped + array_position(level.own, level.priority::integer)
    FROM level WHERE level.priority BETWEEN lowest AND 2147483647
$$;

CREATE OR REPLACE FUNCTION :"schema".queued_priorities(of_kind text) RETURNS SETOF integer LANGUAGE sql STABLE AS $$
    SELECT level.priority FROM :"schema".priority_levels(of_kind, -2147483648, NULL, NULL, NULL) AS level
$$;

-- The starts that count against a rate limit. No window touches more than these 61 slices.
CREATE FUNCTION :"schema".starts_in_window(of_kind text, window_s double precision, at timestamptz)
RETURNS SETOF :"schema".starts LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".starts AS s
    WHERE s.kind = of_kind AND s.slice_at > :"schema".slice_at(at, window_s) - make_interval(secs => window_s * 60.5 / 60)
$$;

-- Counts claimed jobs against a rate limit. The first claim in a slice deletes the slices that no window touches.
CREATE FUNCTION :"schema".add_starts(of_kind text, window_s double precision, at timestamptz, added bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    slice timestamptz := :"schema".slice_at(at, window_s);
    total bigint;
BEGIN
    INSERT INTO :"schema".starts AS s (kind, slice_at, jobs) VALUES (of_kind, slice, added)
    ON CONFLICT ON CONSTRAINT starts_pkey DO UPDATE SET jobs = s.jobs + EXCLUDED.jobs
    RETURNING s.jobs INTO total;
    IF total = added THEN
        DELETE FROM :"schema".starts AS s WHERE s.kind = of_kind AND s.slice_at < slice - make_interval(secs => window_s * 2);
    END IF;
END
$$;

-- Counts the leases of a kind for its fleet limit and, with `per_tenant`, for its tenant limit. `generation` is the one
-- that new leases get, `in_use` has those with leases, and `awaits` says whether a job waits for another's result.
-- The caller holds the kind's advisory lock.
CREATE FUNCTION :"schema".count_running(
    of_kind text, per_tenant boolean, clock timestamptz,
    OUT jobs bigint, OUT by_tenant jsonb, OUT generation bigint, OUT in_use bigint[], OUT awaits boolean
) LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    lows  bigint[];  -- the generations to count are these, and `span` more after each
    span  bigint;
    freed uuid[];    -- leases that ran out and cannot be renewed any more
BEGIN
    SELECT g.generation, g.earlier || g.generation INTO generation, lows FROM :"schema".lease_generations AS g
    WHERE g.kind = of_kind ORDER BY g.generation DESC LIMIT 1;
    -- A kind without a row counts all generations, and its leases get generation 0.
    lows := 0::bigint || lows;
    span := CASE WHEN generation IS NULL THEN 9223372036854775807 ELSE 0 END;
    -- A lease that ran out does not count. It is written, as it is, so that a renewal that is under way looks at
    -- the clock again and is refused. Where the row is locked, that may be such a renewal: it counts.
    WITH over AS MATERIALIZED (
        SELECT one.id FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind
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
            WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind
              AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
            ORDER BY coalesce(o.lease_generation, 0) OFFSET 0
        ) AS one
    )
    SELECT count(*) FILTER (WHERE held.live),
           (SELECT jsonb_object_agg(one.tenant, one.jobs)
            FROM (SELECT held.tenant, count(*) AS jobs FROM held
                  WHERE per_tenant AND held.live AND held.tenant <> '' GROUP BY held.tenant) AS one),
           array_agg(DISTINCT held.lease_generation), bool_or(held.awaited_results <> '{}')
    INTO jobs, by_tenant, in_use, awaits FROM held;
END
$$;

-- Replaces the lease generation of a kind. The arguments come from count_running.
CREATE FUNCTION :"schema".begin_generation(of_kind text, previous bigint, in_use bigint[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    in_use := ARRAY(SELECT DISTINCT g FROM unnest(in_use || previous) AS g WHERE g > 0 ORDER BY g);
    INSERT INTO :"schema".lease_generations VALUES (of_kind, coalesce(in_use[cardinality(in_use)], 0) + 1, in_use);
    DELETE FROM :"schema".lease_generations AS g WHERE (g.kind, g.generation) = (of_kind, previous);
END
$$;

-- Jobs that fill their tenant's limit and all wait for jobs that have inherited it would wait for ever. This returns
-- one awaited job of each such tenant, which may exceed the limit.
CREATE FUNCTION :"schema".awaited_beyond_limit(of_kind text, tenant_limit integer, paused text[])
RETURNS uuid[] LANGUAGE plpgsql AS $$
#variable_conflict use_variable
BEGIN
    RETURN ARRAY(
        SELECT (array_agg(child.id ORDER BY child.state DESC, child.run_after))[1]
        FROM :"schema".open_jobs AS o LEFT JOIN LATERAL (
            SELECT c.id, c.state, c.run_after FROM :"schema".open_jobs AS c
            WHERE c.id = ANY (o.awaited_results) AND c.tenant_from IS NOT NULL
              AND (c.kind = o.kind AND c.tenant = o.tenant) IS TRUE
            ORDER BY c.state DESC, c.run_after LIMIT 1
        ) AS child ON true
        WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind AND o.tenant <> ALL (paused)
        GROUP BY o.tenant HAVING count(child.id) = count(*) AND count(*) >= tenant_limit);
END
$$;

-- The next `most` tenants that may have a due job, in byte order after `whose` and up to `last` (null: to the end).
-- A step reads `stride` entries, up to the next tenant with a cursor, and stops at the first due one. The stride grows
-- while tenants have a few future jobs each. A step that `leaps` lets the index skip future jobs, which is ten times
-- faster. Nothing bounds how many it skips, so that is only for an index of up to 8 MiB, or about 100,000 jobs.
CREATE FUNCTION :"schema".next_tenants(
    of_kind text, whose text, last text, most bigint, clock timestamptz, cursor_tenants text[]
) RETURNS text[] LANGUAGE plpgsql SET enable_sort TO 'off' AS $$
#variable_conflict use_variable
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE step(tenant, stride) AS (
            SELECT whose COLLATE "C", 1
            UNION ALL
            SELECT coalesce(seen.due, seen.entries[step.stride], known.tenant),
                   CASE WHEN seen.due IS NOT NULL OR seen.entries[step.stride] IS NULL THEN 1
                        WHEN step.stride = 1 OR seen.entries[1] = seen.entries[16] THEN 16
                        ELSE least(step.stride * 4, 1024) END
            FROM step CROSS JOIN LATERAL (
                SELECT cursor_tenants[width_bucket(step.tenant, cursor_tenants) + 1] COLLATE "C" AS tenant,
                       step.stride > 16
                       AND pg_relation_size(format('%I.open_jobs_turn', :'schema')) <= 8388608 AS leaps
                OFFSET 0
            ) AS known CROSS JOIN LATERAL (
                SELECT min(entry.tenant) FILTER (WHERE entry.run_after <= clock) AS due, array_agg(entry.tenant) AS entries
                FROM ((SELECT o.tenant COLLATE "C" AS tenant, o.run_after FROM :"schema".open_jobs AS o
                       WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                         AND o.tenant COLLATE "C" > step.tenant AND known.tenant IS NULL
                         AND o.run_after <= CASE WHEN known.leaps THEN clock ELSE 'infinity' END
                       ORDER BY 1 LIMIT CASE WHEN known.leaps THEN 1 ELSE step.stride END)
                      UNION ALL
                      (SELECT o.tenant COLLATE "C", o.run_after FROM :"schema".open_jobs AS o
                       WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                         AND o.tenant COLLATE "C" > step.tenant AND o.tenant COLLATE "C" < known.tenant
                         AND known.tenant IS NOT NULL
                         AND o.run_after <= CASE WHEN known.leaps THEN clock ELSE 'infinity' END
                       ORDER BY 1 LIMIT CASE WHEN known.leaps THEN 1 ELSE step.stride END)) AS entry
            ) AS seen
            WHERE step.tenant IS NOT NULL AND (last IS NULL OR step.tenant < last)
        )
        SELECT step.tenant FROM step WHERE step.tenant > whose AND (last IS NULL OR step.tenant <= last) LIMIT most);
END
$$;

-- Locks the first `most` due jobs of a kind, and returns their ids or null. With `by_turns`, it takes only the jobs
-- without a tenant, which have no index of their own: it looks for them among the first thousand. A job that passes its
-- tenant's pause or is `awaited` counts as one without a tenant.
CREATE FUNCTION :"schema".lock_in_order(
    of_kind text, most bigint, by_turns boolean, paused text[], awaited uuid[], lowest integer, clock timestamptz,
    cursor_tenants text[], cursor_priorities integer[], cursor_times timestamptz[], cursor_ids uuid[], queues text[],
    guests text[]
) RETURNS uuid[] LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    pausers uuid[] := CASE WHEN paused <> '{}' THEN :"schema".pausing_jobs() END;
BEGIN
    RETURN nullif(ARRAY(
        SELECT locked.id
        FROM (SELECT due.*
              FROM :"schema".priority_levels(of_kind, lowest, cursor_priorities, 1,
                                        width_bucket(''::text COLLATE "C", cursor_tenants)) AS level
              CROSS JOIN LATERAL (
                  SELECT o.id, CASE WHEN :"schema".passes_pause(o.id, o.tenant_from, pausers) OR o.id = ANY (awaited) THEN NULL
                                    ELSE o.tenant END AS tenant
                  FROM :"schema".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.run_after <= clock AND :"schema".may_start(o, clock, queues, guests)
                    AND (o.run_after, o.id) > (coalesce(cursor_times[level.mark], '-infinity'),
                                               coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                  ORDER BY o.run_after, o.id
                  LIMIT CASE WHEN by_turns THEN 1000 END
              ) AS due
              LIMIT CASE WHEN by_turns THEN 1000 END) AS due
        CROSS JOIN LATERAL (
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
              AND :"schema".may_start(o, clock, queues, guests)
            FOR UPDATE SKIP LOCKED
        ) AS locked
        WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = ''
                   ELSE due.tenant IS NULL OR due.tenant <> ALL (paused) END
        LIMIT most), '{}');
END
$$;

-- Locks up to `share` due jobs of each tenant and `most` in all. A tenant gets at most `allowed` less its `running` jobs.
-- `more` has the tenants that gave a whole share.
CREATE FUNCTION :"schema".lock_of_tenants(
    of_kind text, most bigint, tenants text[], share bigint, allowed bigint, running jsonb, paused text[], lowest integer,
    clock timestamptz, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamptz[], cursor_ids uuid[],
    queues text[], guests text[], OUT ids uuid[], OUT more text[]
) LANGUAGE plpgsql AS $$
#variable_conflict use_variable
BEGIN
    SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share) INTO ids, more
    FROM (SELECT t.tenant, job.id, job.number
          FROM (SELECT t.tenant, greatest(least(share, allowed - coalesce((running ->> t.tenant)::bigint, 0)), 0) AS quota,
                       array_position(cursor_tenants, t.tenant) AS first,
                       width_bucket(t.tenant COLLATE "C", cursor_tenants) AS last
                FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
          CROSS JOIN LATERAL (
              SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
              FROM :"schema".priority_levels(of_kind, lowest, cursor_priorities, t.first, t.last, true, t.tenant) AS level
              CROSS JOIN LATERAL (
                  SELECT o.id FROM :"schema".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.tenant COLLATE "C" = t.tenant
                    AND o.run_after <= clock AND :"schema".may_start(o, clock, queues, guests)
                    AND (o.run_after, o.id) > (coalesce(cursor_times[level.mark], '-infinity'),
                                               coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                  ORDER BY o.run_after, o.id
                  LIMIT t.quota
                  FOR UPDATE SKIP LOCKED
              ) AS due
              LIMIT t.quota
          ) AS job
          LIMIT most) AS next;
END
$$;

-- They run with the caller's rights, and the statements of running programs reach them.
GRANT EXECUTE ON FUNCTION
    :"schema".active_pauses, :"schema".pauses_of, :"schema".paused_tenants, :"schema".passes_pause,
    :"schema".priority_levels, :"schema".starts_in_window, :"schema".add_starts, :"schema".count_running,
    :"schema".begin_generation, :"schema".awaited_beyond_limit, :"schema".next_tenants, :"schema".lock_in_order,
    :"schema".lock_of_tenants TO PUBLIC;

-- A claim that has waited for a lock can get a job whose first step was stored after the claim took its snapshot.
ALTER FUNCTION :"schema".has_steps VOLATILE;

CREATE OR REPLACE FUNCTION :"schema".claim_within_limits(kind text, free integer, lease_s double precision, kind_tries
    integer, lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs
    integer, rate_s double precision, holder text, at timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[])
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    counts     boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    room       bigint := free;      -- how many more jobs may be locked
    clock      timestamptz;
    paused     text[];
    running    record;
    by_tenant  jsonb;
    generation bigint;
    awaited    uuid[];
    tour       integer := 1;        -- 1: tenants behind the last turn, 2: none, 3: tenants before it, 4: equal shares
    last       text := coalesce(turn_after, '');
    whose      text := last;
    tenants    text[];              -- those to visit next; '' stands for the jobs without a tenant
    waiting    text[] := '{}';      -- those left in this round of equal shares
    more       text[] := '{}';      -- those that gave all they were asked for
    share      bigint := 1;
    each       bigint := 0;         -- jobs taken of each of `tenants` so far
    visit      record;
    locked     uuid[];
    ids        uuid[] := '{}';      -- locked, and not yet leased
    started    bigint;
    leased     bigint := 0;         -- fewer than were locked if check_claim refuses some
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    lowest := coalesce(lowest, -2147483648);
    paused := :"schema".paused_tenants(clock);
    IF counts THEN
        running := :"schema".count_running(kind, tenant_limit IS NOT NULL, clock);
        room := least(room, fleet_limit - running.jobs);
        by_tenant := running.by_tenant;
        generation := running.generation;
        awaited := CASE WHEN running.awaits THEN :"schema".awaited_beyond_limit(kind, tenant_limit, paused) END;
    END IF;
    IF rate_jobs IS NOT NULL THEN
        SELECT least(room, rate_jobs - coalesce(sum(s.jobs), 0)) INTO room
        FROM :"schema".starts_in_window(kind, rate_s, clock) AS s;
    END IF;

    -- By turns: one job of each tenant from the one behind the last turn on, once around; then equal shares of what is
    -- left, of those that gave all they were asked for.
    WHILE room > 0 LOOP
        IF NOT by_turns THEN
            tenants := '{""}';
            share := room;
        ELSIF tour = 2 THEN
            tenants := '{""}';
            whose := '';
            tour := 3;
        ELSIF tour < 4 THEN
            tenants := :"schema".next_tenants(
                kind, whose, CASE WHEN tour = 3 THEN last END, greatest(room, 8), clock, cursor_tenants);
            whose := tenants[cardinality(tenants)];
            IF cardinality(tenants) < greatest(room, 8) THEN
                tour := tour + 1;
            END IF;
        ELSE
            IF waiting = '{}' THEN
                EXIT WHEN more = '{}';
                each := each + share;
                waiting := more;
                more := '{}';
                share := greatest(1, room / cardinality(waiting));
            END IF;
            tenants := waiting[:greatest(1, coalesce(array_position(waiting, '') - 1, cardinality(waiting)))];
            waiting := waiting[cardinality(tenants) + 1:];
        END IF;

        locked := NULL;
        IF tenants = '{""}' THEN
            locked := :"schema".lock_in_order(
                kind, least(share, room), by_turns, paused, awaited, lowest, clock,
                cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
            more := more || CASE WHEN cardinality(locked) = share THEN tenants END;
        ELSIF tenants <> '{}' THEN
            visit := :"schema".lock_of_tenants(
                kind, room, tenants, share, tenant_limit - each, by_tenant, paused, lowest, clock,
                cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
            locked := visit.ids;
            more := more || visit.more;
        END IF;
        ids := ids || locked;
        room := room - coalesce(cardinality(locked), 0);

        -- The jobs are leased before their tenants are visited again.
        IF ids <> '{}' AND (NOT by_turns OR room <= 0 OR (tour = 4 AND waiting = '{}')) THEN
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
        PERFORM :"schema".begin_generation(kind, generation, running.in_use);
    END IF;
    IF rate_jobs IS NOT NULL AND leased > 0 THEN
        PERFORM :"schema".add_starts(kind, rate_s, clock, leased);
    END IF;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".due_schedules()
    RETURNS TABLE(kind text, queue text) LANGUAGE sql STABLE
AS $$
    SELECT s.kind, s.queue FROM :"schema".schedules AS s
    WHERE NOT s.paused AND coalesce(s.retry_at, s.due_at, s.timing_set_at) <= statement_timestamp()
      AND (s.error IS NULL OR s.retry_at <= statement_timestamp() - interval '1 hour')
      AND (SELECT true FROM :"schema".open_jobs AS o
           WHERE o.dedupe_scope = 'open' AND o.dedupe_key = :"schema".schedule_key(s)) IS NULL
      AND NOT EXISTS (SELECT FROM :"schema".pauses_of(s.kind, s.tenant, statement_timestamp()))
$$;

CREATE OR REPLACE FUNCTION :"schema".set_aside()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off' SET jit TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
DECLARE
    most CONSTANT integer := 1000;
    refused uuid[];
BEGIN
    WITH handled AS (DELETE FROM :"schema".refused_claims AS r WHERE r.kind = NEW.kind RETURNING r.job_id)
    SELECT array_agg(handled.job_id) INTO refused FROM handled;
    IF refused IS NULL
       OR NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' set aside ' || NEW.kind, 0))
       OR EXISTS (SELECT FROM :"schema".key_holds AS h
                  WHERE h.key = NEW.kind AND h.type = 'kind' AND h.reason = 'offered' AND h.until > now()) THEN
        RETURN NULL;
    END IF;
    WITH head AS MATERIALIZED (
        SELECT due.* FROM :"schema".queued_priorities(NEW.kind) AS level(priority) CROSS JOIN LATERAL (
            SELECT o.id, :"schema".program_for(:"schema".job_needs(o)) > NEW.program AS is_refused
            FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = NEW.kind AND o.priority = level.priority
              AND o.run_after <= now()
              AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT :"schema".paused_tenants(now()))::text[]))
            ORDER BY o.run_after, o.id LIMIT most
        ) AS due
        LIMIT most
    )
    UPDATE :"schema".open_jobs AS j
    SET set_aside_for = :"schema".program_for(:"schema".job_needs(j)), set_aside_due = j.run_after,
        run_after = '9999-01-01 00:00+00'
    WHERE (SELECT count(*) = most OR NOT bool_and(head.is_refused) FROM head) AND j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.id = ANY (refused || ARRAY(SELECT head.id FROM head WHERE head.is_refused))
          AND o.state || '' = 'queued' AND o.run_after <= now()
        FOR NO KEY UPDATE SKIP LOCKED));
    IF FOUND THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason)
        SELECT now() + interval '1 second', 'kind', NEW.kind, 'set_aside'
        WHERE NOT EXISTS (SELECT FROM :"schema".key_holds AS h
                          WHERE h.key = NEW.kind AND h.type = 'kind' AND h.reason = 'set_aside');
        PERFORM pg_notify(:'channel', NEW.kind);
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL)
    RETURNS integer LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET
        enable_seqscan TO 'off' SET enable_bitmapscan TO 'off' SET jit TO 'off' SET enable_sort TO 'off' SET
        enable_incremental_sort TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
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
    SELECT coalesce(jsonb_object_agg(name, 0), '{}') INTO paused_tenants FROM unnest(:"schema".paused_tenants(clock)) AS name;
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
               EXISTS (SELECT FROM :"schema".pauses_of(k.kind, NULL, clock)) AS paused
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
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM :"schema".starts_in_window(this.kind, (limits ->> 'rate_s')::double precision, clock) AS s;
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
                              AND :"schema".passes_pause(o.id, o.tenant_from, p.job_ids)) AS one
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
$$;

CREATE OR REPLACE FUNCTION :"schema".admit_within_limits(keys text[], clock timestamptz)
    RETURNS text[] LANGUAGE plpgsql
AS $$
DECLARE
    most CONSTANT integer := 1000;  -- the jobs that one call admits
    paused text[] := ARRAY(SELECT p.scope || ':' || p.name FROM :"schema".active_pauses(clock) AS p
                           WHERE p.scope <> 'all');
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
                WHEN NOT :"schema".passes_pause(o.id, o.tenant_from, pausers) THEN 'tenant:' || o.tenant END] && paused
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
    WITH parked AS NOT MATERIALIZED (
        SELECT * FROM :"schema".open_jobs AS o
        WHERE o.key_stage = 'limit' AND NOT ARRAY['kind:' || o.kind, CASE
                WHEN NOT :"schema".passes_pause(o.id, o.tenant_from, pausers) THEN 'tenant:' || o.tenant END] && paused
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
$$;
