-- The rules that decide whether a job may start, each as a function that claims, polls, `rota jobs why` and demand
-- share. docs/ARCHITECTURE.md lists them in order. Those written in SQL are inlined.

-- The pauses that are in force.
CREATE FUNCTION :"schema".active_pauses(at timestamptz)
    RETURNS SETOF :"schema".pauses LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".pauses AS p WHERE p.until IS NULL OR p.until > at
    UNION ALL
    -- Unlike a list of columns, this stays valid when `pauses` gets another one.
    SELECT p.* FROM :"schema".queue_pauses AS q
    CROSS JOIN jsonb_populate_record(CAST(NULL AS :"schema".pauses), to_jsonb(q) || '{"scope": "queue"}') AS p
    WHERE q.until IS NULL OR q.until > at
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

-- For each kind, the range of run_after in which a worker may find a job that is due by a time, or null for none. The
-- other arguments are those of is_claimable. Of a guest kind, and of one whose own queue is paused, it runs only the jobs
-- that name a queue. Their range leaves out the older and the newer backlog of other queues.
CREATE FUNCTION :"schema".served_spans(kinds text[], queues text[], guests text[], paused text[], due_by timestamptz)
    RETURNS tstzrange[] LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    whole tstzrange := tstzrange('-infinity', due_by, '[]');
BEGIN
    IF paused = '{}' AND (kinds && guests) IS NOT TRUE THEN
        RETURN array_fill(whole, ARRAY[cardinality(kinds)]);
    END IF;
    RETURN ARRAY(
        SELECT CASE
            -- The subquery is hashed, which `<> ALL (guests)` is not.
            WHEN k.kind NOT IN (SELECT unnest(guests)) AND NOT :"schema".in_paused_queue(k.kind, NULL, paused) THEN whole
            -- The range of a worker with many queues would take two probes for each.
            WHEN queues IS NULL OR cardinality(queues) > 16 THEN (
                SELECT whole FROM :"schema".named_queues(k.kind) AS q
                WHERE q.run_after <= due_by AND q.queue <> ALL (paused) AND (q.queue = ANY (queues)) IS NOT FALSE LIMIT 1)
            -- Most kinds have no such job, which one probe shows however many queues the worker has.
            WHEN (SELECT true FROM :"schema".open_jobs AS o
                  WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = k.kind
                    AND o.queue COLLATE "C" >= (SELECT min(name COLLATE "C") FROM unnest(queues) AS name)
                    AND o.queue COLLATE "C" <= (SELECT max(name COLLATE "C") FROM unnest(queues) AS name)
                  ORDER BY o.queue COLLATE "C" DESC, o.run_after DESC LIMIT 1) THEN (
                -- On older PostgreSQL versions, a sorted scan with `= ANY (queues)` would read the jobs of all queues.
                SELECT tstzrange(min(oldest.run_after), max(newest.run_after), '[]')
                FROM unnest(queues) AS name CROSS JOIN LATERAL (
                    SELECT o.run_after FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.kind = k.kind AND o.queue COLLATE "C" = name AND o.run_after <= due_by
                    ORDER BY o.run_after LIMIT 1
                ) AS oldest CROSS JOIN LATERAL (
                    SELECT o.run_after FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.kind = k.kind AND o.queue COLLATE "C" = name
                      AND o.run_after BETWEEN oldest.run_after AND due_by
                    ORDER BY o.run_after DESC LIMIT 1
                ) AS newest
                WHERE name <> ALL (paused) HAVING count(*) > 0) END
        FROM unnest(kinds) WITH ORDINALITY AS k(kind, number) ORDER BY k.number);
END
$$;

-- The priorities that a claim visits, from the highest down to `lowest`: those with a claim cursor or with a job that is
-- due by a time, and some that have only later jobs. cursors[first:last] has the priorities with a cursor, and `mark` is
-- a level's position in `cursors`, or null. If they are in ascending order, no index entry of these priorities is read.
-- `by_tenant` must be a constant.
CREATE FUNCTION :"schema".due_priorities(
    of_kind text, lowest bigint, due_by timestamptz, cursors integer[], first integer, last integer,
    by_tenant boolean DEFAULT false, of_tenant text DEFAULT NULL
) RETURNS TABLE (priority integer, mark integer) LANGUAGE sql STABLE AS $$
    WITH RECURSIVE level(priority, own, skipped, steps) AS (
        SELECT 2147483648, cursors[first:last], first - 1, 0
        UNION ALL
        SELECT coalesce((SELECT o.priority FROM :"schema".open_jobs AS o
                         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                           AND (NOT by_tenant OR o.tenant COLLATE "C" = of_tenant)
                           AND o.priority < level.priority AND o.priority > greatest(level.next_cursor, lowest - 1)
                           AND o.run_after <= :search_until(level.steps, open_jobs_next, due_by)
                         ORDER BY o.priority DESC LIMIT 1), level.next_cursor)::bigint,
               level.own, level.skipped, level.steps + 1
        FROM (SELECT *, own[width_bucket((priority - 1)::integer, own)] AS next_cursor FROM level) AS level
        WHERE level.priority > lowest
    )
    SELECT level.priority::integer, level.skipped + array_position(level.own, level.priority::integer)
    FROM level WHERE level.priority BETWEEN lowest AND 2147483647
$$;

-- The time at which a claim cursor starts: that of its job, or `age_s` ago. It stays at least a second behind the clock,
-- because a job is due from the start of its transaction, before it is visible.
CREATE FUNCTION :"schema".cursor_time(run_after timestamptz, age_s double precision, at timestamptz)
    RETURNS timestamptz LANGUAGE sql STABLE PARALLEL SAFE AS $$
    SELECT least(run_after, at - make_interval(secs => 1 + coalesce(age_s, 0)))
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

-- Counts the calls of a kind for its fleet limit and, with `per_tenant`, for its tenant limit. `generation` is the one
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
            SELECT o.id <> ALL (freed) AS live, o.tenant, o.lease_generation, o.awaited_results, o.chunk_id
            FROM :"schema".open_jobs AS o
            WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind
              AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
            ORDER BY coalesce(o.lease_generation, 0) OFFSET 0
        ) AS one
    )
    SELECT (SELECT :count_calls(held) FROM held WHERE held.live),
           (SELECT jsonb_object_agg(one.tenant, one.jobs)
            FROM (SELECT held.tenant, :count_calls(held) AS jobs FROM held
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
CREATE FUNCTION :"schema".next_tenants(of_kind text, whose text, last text, most bigint, clock timestamptz,
    cursor_tenants text[]) RETURNS text[]
    LANGUAGE plpgsql SET enable_sort = off AS $$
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
CREATE FUNCTION :"schema".lock_in_order(of_kind text, most bigint, by_turns boolean, paused text[], awaited uuid[],
    lowest integer, clock timestamptz, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamptz[],
    cursor_ids uuid[], queues text[], guests text[]) RETURNS uuid[]
    LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    pausers uuid[] := CASE WHEN paused <> '{}' THEN :"schema".pausing_jobs() END;
    paused_queues text[] := :"schema".paused_queues(clock);
    span tstzrange := (:"schema".served_spans(ARRAY[of_kind], queues, guests, paused_queues, clock))[1];
BEGIN
    IF span IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN nullif(ARRAY(
        SELECT locked.id
        FROM (SELECT due.*
              FROM :"schema".due_priorities(of_kind, lowest, clock, cursor_priorities, 1,
                                            width_bucket(''::text COLLATE "C", cursor_tenants)) AS level
              CROSS JOIN LATERAL (
                  SELECT o.id, CASE WHEN :"schema".passes_pause(o.id, o.tenant_from, pausers) OR o.id = ANY (awaited) THEN NULL
                                    ELSE o.tenant END AS tenant
                  FROM :"schema".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.run_after <= upper(span) AND :"schema".is_claimable(o, clock, queues, guests, paused_queues)
                    AND CASE WHEN o.tenant = ANY (paused) THEN :"schema".passes_pause(o.id, o.tenant_from, pausers)
                             ELSE true END
                    AND (o.run_after, o.id) > (greatest(cursor_times[level.mark], lower(span) - interval '1 microsecond'),
                                               coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                  ORDER BY o.run_after, o.id
                  LIMIT CASE WHEN by_turns THEN 1000 END
              ) AS due
              LIMIT CASE WHEN by_turns THEN 1000 END) AS due
        CROSS JOIN LATERAL (
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
              AND :"schema".is_claimable(o, clock, queues, guests, paused_queues)
            FOR UPDATE SKIP LOCKED
        ) AS locked
        WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = '' ELSE true END
        LIMIT most), '{}');
END
$$;

-- Locks up to `share` due jobs of each tenant and `most` in all. A tenant gets at most `allowed` less its `running` jobs.
-- `more` has the tenants that gave a whole share. `preferred` is as in claim_limited_jobs.
CREATE FUNCTION :"schema".lock_for_tenants(of_kind text, most bigint, tenants text[], share bigint, allowed bigint,
    running jsonb, paused text[], lowest integer, clock timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], preferred jsonb,
    OUT ids uuid[], OUT more text[]) RETURNS record LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    paused_queues text[] := :"schema".paused_queues(clock);
BEGIN
    SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share) INTO ids, more
    FROM (SELECT t.tenant, job.id, job.number
          FROM (SELECT t.tenant, greatest(least(share, allowed - coalesce((running ->> t.tenant)::bigint, 0)), 0) AS quota,
                       array_position(cursor_tenants, t.tenant) AS first,
                       width_bucket(t.tenant COLLATE "C", cursor_tenants) AS last,
                       (preferred ->> t.tenant)::uuid[] AS first_ids
                FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
          CROSS JOIN LATERAL (
              SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
              FROM (
                  SELECT id FROM :"schema".lock_preferred(t.first_ids, t.quota, clock, queues, guests) AS id
                  WHERE t.first_ids IS NOT NULL
                  UNION ALL
                  SELECT oldest.id
                  FROM :"schema".due_priorities(of_kind, lowest, clock, cursor_priorities, t.first, t.last, true, t.tenant)
                      AS level
                  CROSS JOIN LATERAL (
                      SELECT o.id FROM :"schema".open_jobs AS o
                      WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                        AND o.tenant COLLATE "C" = t.tenant
                        AND o.run_after <= clock AND :"schema".is_claimable(o, clock, queues, guests, paused_queues)
                        AND (o.run_after, o.id) > (
                            coalesce(cursor_times[level.mark], '-infinity'),
                            coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                        AND (o.id = ANY (t.first_ids)) IS NOT TRUE
                      ORDER BY o.run_after, o.id
                      LIMIT t.quota
                      FOR UPDATE SKIP LOCKED
                  ) AS oldest
              ) AS due
              LIMIT t.quota
          ) AS job
          LIMIT most) AS next;
END
$$;

-- Of the newest hundred jobs that were added within so many seconds and are due: the highest priority, and that of each
-- kind. An id begins with its time in milliseconds. Of a kind's entries in the object, the last one counts.
CREATE FUNCTION :"schema".arrivals(age_s double precision, OUT priority integer, OUT kinds json)
    RETURNS record LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    since uuid := rpad(lpad(to_hex(((date_part('epoch', now()) - age_s) * 1000)::bigint), 12, '0'), 32, '0');
BEGIN
    SELECT max(o.priority), json_object_agg(o.kind, o.priority ORDER BY o.priority) INTO priority, kinds
    FROM (SELECT o.kind, o.priority, o.state = 'queued' AND o.place = 'worker' AND o.run_after <= now() AS is_due
          FROM :"schema".open_jobs AS o WHERE o.id >= since ORDER BY o.id DESC LIMIT 100) AS o
    WHERE o.is_due;
END
$$;

-- Leases the jobs of refill.sql, which describes the parameters. No requested job has a priority below `arrived`. As a
-- function, it starts only the plans that it needs.
CREATE FUNCTION :"schema".refill_slots(queues text[], guests text[], kinds text[], groups integer[], leases_s double precision[],
    kind_tries integer[], once boolean[], requested text[], most integer[], lowest integer[], places integer, holder text,
    number bigint, arrived integer, program text)
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql AS $$
DECLARE
    ids uuid[];
BEGIN
    program := set_config('rota.program', program, true);
    IF requested && guests THEN
        -- The single scan of the next branch would read the backlog of other queues.
        ids := ARRAY(SELECT id FROM (
            SELECT job.id, :fits_claim(job.bytes) AS fits FROM (
                SELECT job.*
                FROM unnest(requested, :served_spans(requested, queues, guests, now(), now()), most, lowest)
                    AS k(kind, span, free, lowest_priority)
                CROSS JOIN LATERAL (
                    SELECT due.* FROM :priority_levels(NULL::jsonb, NULL, greatest(k.lowest_priority, arrived))
                    CROSS JOIN LATERAL (
                        SELECT o.id, :payload_bytes AS bytes FROM :"schema".open_jobs AS o
                        WHERE :queued_at_level(NULL, NULL, NULL, queues, guests, now())
                        ORDER BY o.run_after, o.id LIMIT k.free
                        FOR UPDATE SKIP LOCKED
                    ) AS due LIMIT k.free
                ) AS job WHERE k.span IS NOT NULL LIMIT places
            ) AS job) AS job WHERE fits);
    ELSIF requested <> '{}' THEN
        ids := ARRAY(SELECT id FROM (
            SELECT job.id, :fits_claim(job.bytes) AS fits FROM (
                SELECT job.* FROM generate_subscripts(requested, 1) AS n CROSS JOIN LATERAL (
                    SELECT o.id, :payload_bytes AS bytes FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = requested[n] AND o.run_after <= now()
                      AND o.priority >= greatest(lowest[n], arrived) AND :may_claim(queues, guests, now())
                    ORDER BY o.priority DESC, o.run_after, o.id LIMIT most[n]
                    FOR UPDATE SKIP LOCKED
                ) AS job LIMIT places
            ) AS job) AS job WHERE fits);
    ELSE
        ids := ARRAY(SELECT id FROM (
            WITH RECURSIVE level(priority, steps) AS (
                SELECT 2147483648, 0
                UNION ALL
                SELECT (SELECT max((SELECT o.priority FROM :"schema".open_jobs AS o
                                    WHERE :queued_in(name) AND o.priority < level.priority
                                      AND o.run_after <= :search_until(level.steps, open_jobs_queue_next, now())
                                    ORDER BY 1 DESC LIMIT 1))
                        FROM unnest(queues) AS name),
                       level.steps + 1
                FROM level WHERE level.priority IS NOT NULL
            )
            SELECT job.id, :fits_claim(job.bytes) AS fits FROM (
                SELECT job.* FROM (SELECT priority, unnest(queues) AS name FROM level WHERE priority < 2147483648) AS q
                CROSS JOIN LATERAL (
                    SELECT o.id, :payload_bytes AS bytes FROM :"schema".open_jobs AS o
                    WHERE :queued_in(q.name) AND o.priority = q.priority AND o.run_after <= now()
                      AND array_position(kinds, o.kind) IS NOT NULL AND :may_claim(NULL, NULL, now())
                    ORDER BY o.run_after, o.id LIMIT places
                    FOR UPDATE SKIP LOCKED
                ) AS job LIMIT places
            ) AS job) AS job WHERE fits);
    END IF;
    IF ids <> '{}' THEN
        RETURN QUERY
        UPDATE :"schema".open_jobs AS j
        SET :lease_terms(holder, now(), leases_s[(:kind_group)]), heartbeat_at = now(), counted = false,
            (once_epoch, start_claim, tries, max_tries) = (
                SELECT CASE WHEN starts THEN j.lease_epoch + 1 ELSE j.once_epoch END, CASE WHEN starts THEN number END,
                       CASE WHEN starts THEN :last_try ELSE j.tries + 1 END,
                       CASE WHEN starts THEN :last_try ELSE coalesce(j.max_tries, kind_tries[(:kind_group)]) END
                FROM (SELECT once[(:kind_group)] AND requested = '{}' AND j.crashes IS NULL AND j.once_epoch IS NULL
                      OFFSET 0) AS job(starts))
        WHERE j.id = ANY (ids)
        RETURNING j.*;
    END IF;
END
$$;
