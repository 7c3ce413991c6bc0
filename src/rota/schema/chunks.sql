-- The claim of a chunk task, whose jobs share calls. queue/memory/chunks.py has the same rules in Python, and
-- docs/adr/0038-chunks.md the reasons.
--
-- The jobs of a chunk have one tenant and one chunk_max. The jobs without a chunk_max of one tenant are a *group*,
-- which is *ripe* once it need not wait for more jobs. Jobs with a chunk_max are being split, and never wait.

-- Leases up to `free` + `prefetch` chunks. claim_chunks.sql describes the parameters and the rows. In `waiting`, `line` and `whose`,
-- the tenant '' stands for none. A claim that finds only unripe groups writes nothing.
CREATE FUNCTION :"schema".claim_chunks(of_kind text, free integer, prefetch integer, size integer, wait_s double precision,
    lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer, tenant_limit integer,
    by_turns boolean, turn_after text, rate_calls integer, rate_s double precision, holder text, at timestamptz,
    cursor_priorities integer[], cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], program text)
    RETURNS TABLE (job :"schema".open_jobs, ripens_in_s double precision, is_cut_short boolean) LANGUAGE plpgsql
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
    SET enable_tidscan = on SET jit = off AS $$
#variable_conflict use_variable
DECLARE
    counts        CONSTANT boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    wait          CONSTANT interval := make_interval(secs => wait_s);
    -- How far to look for a chunk's jobs. Those without a tenant, and those with a chunk_max, have no index of their own.
    reach         CONSTANT integer := 1000 + 20 * size;
    clock         timestamptz;
    paused        text[];
    pausers       uuid[];
    paused_queues text[];
    span          tstzrange;
    running       record;
    aliased       record;
    by_tenant     jsonb;
    generation    bigint;
    room          bigint := free + prefetch;  -- how many more chunks may start
    tour          integer := 1;         -- 1: the tenants after the last turn, 2: none, 3: those up to it, 4: done
    listed_to     text := coalesce(turn_after, '');
    stride        integer;
    line          text[] := '{}';       -- the tenants whose turns come next
    served        text[] := '{}';       -- those that get a further turn after them
    whose         text := '';
    waiting       jsonb := '{}';        -- the tenants of the unripe groups; true: it has no other jobs
    passed        integer := 0;         -- how many of those were found one by one
    ripens_at     timestamptz;
    first_ripe_at timestamptz;
    locks         boolean := false;     -- whether a ripe group has been found
    first         record;               -- the first job of the next chunk
    level_at      integer;
    levels_below  integer;
    priorities    integer[] := coalesce(cursor_priorities, '{}');
    times         timestamptz[] := cursor_times;
    after_ids     uuid[] := cursor_ids;
    addresses     tid[];                -- of the chunk's rows
    refused       uuid[] := '{}';       -- by a trigger
    chunk         uuid;
    chunk_bytes   bigint;
    needs_slot    boolean;
    leased        bigint;
    total_calls   bigint := 0;
    total_jobs    bigint := 0;
    total_bytes   bigint := 0;
BEGIN
    program := set_config('rota.program', program, true);
    IF counts OR rate_calls IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || of_kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    lowest := coalesce(lowest, -2147483648);
    paused := :"schema".paused_tenants(clock);
    pausers := CASE WHEN paused <> '{}' THEN :"schema".pausing_jobs() END;
    paused_queues := :"schema".paused_queues(clock);
    span := (:"schema".served_spans(ARRAY[of_kind], queues, guests, paused_queues, clock))[1];
    :limit_room(of_kind, rate_calls);

    is_cut_short := false;
    WHILE room > 0 AND span IS NOT NULL AND cardinality(refused) < 1000 LOOP
        IF total_jobs >= 1000 OR total_bytes >= 8388608 THEN
            is_cut_short := true;
            EXIT;
        END IF;

        -- Whose turn is it?
        IF by_turns AND line = '{}' THEN
            IF tour = 2 THEN
                line := '{""}';
                listed_to := '';
                tour := 3;
            ELSIF tour < 4 THEN
                stride := CASE WHEN passed < 2 THEN 8 ELSE 128 END;
                line := :"schema".next_tenants(
                    of_kind, listed_to, CASE WHEN tour = 3 THEN coalesce(turn_after, '') END, stride, clock, '{}');
                listed_to := line[cardinality(line)];
                tour := tour + (cardinality(line) < stride)::integer;
            ELSE
                EXIT WHEN served = '{}';
                line := served;
                served := '{}';
            END IF;
            CONTINUE;
        ELSIF by_turns THEN
            whose := line[1];
            line := line[2:];
            CONTINUE WHEN whose <> '' AND coalesce((by_tenant ->> whose)::bigint, 0) >= tenant_limit;
            CONTINUE WHEN (waiting -> whose)::boolean;
            CONTINUE WHEN whose = ANY (paused) AND pausers = '{}';
            priorities := '{}';
        ELSE
            whose := '';
        END IF;

        -- The next job in the usual order that is not known to wait.
        SELECT due.* INTO first
        FROM (:chunk_candidates(whose, lowest, CASE WHEN by_turns AND whose = '' THEN 1000 END)) AS due
        WHERE CASE WHEN by_turns AND due.tenant <> whose THEN false
                   WHEN due.chunk_max IS NULL AND waiting ? due.tenant THEN false
                   WHEN due.id = ANY (refused) THEN false
                   WHEN due.chunk_max IS NULL AND due.run_after + wait > clock AND NOT locks THEN true
                   ELSE (SELECT true FROM (:lock_candidate(due)) AS locked) END
        LIMIT 1;
        IF NOT FOUND THEN
            EXIT WHEN NOT by_turns;
            CONTINUE;
        END IF;

        -- The next scans start at this job, so that they skip the chunks before it.
        whose := first.tenant;
        level_at := width_bucket(first.priority, priorities);
        levels_below := level_at - (priorities[level_at] IS NOT DISTINCT FROM first.priority)::integer;
        times := times[:levels_below] || first.run_after || times[level_at + 1:cardinality(priorities)];
        after_ids := after_ids[:levels_below] || first.id || after_ids[level_at + 1:cardinality(priorities)];
        priorities := priorities[:levels_below] || first.priority || priorities[level_at + 1:];

        -- Is its group ripe? After a hundred that are not, the rest is taken as it is, which bounds the search.
        IF first.chunk_max IS NULL AND first.run_after + wait > clock AND passed < 100 THEN
            SELECT :ripens_at(due) INTO ripens_at
            FROM (SELECT due.* FROM (:chunk_candidates(whose, -2147483648, reach)) AS due
                  WHERE due.tenant = whose AND due.chunk_max IS NULL LIMIT size) AS due;
            IF ripens_at > clock THEN
                waiting := waiting || jsonb_build_object(whose, false);
                first_ripe_at := least(first_ripe_at, ripens_at);
                passed := passed + 1;
                IF passed = 2 THEN
                    -- There may be many more, which one scan finds faster.
                    priorities := CASE WHEN by_turns THEN '{}' ELSE priorities END;
                    SELECT waiting || coalesce(jsonb_object_agg(one.tenant, true), '{}'), least(first_ripe_at, min(one.ripens_at))
                    INTO waiting, first_ripe_at
                    FROM (SELECT due.tenant, :ripens_at(due) AS ripens_at
                          FROM (:chunk_candidates(''::text, -2147483648, 5000)) AS due
                          GROUP BY due.tenant HAVING count(due.chunk_max) = 0) AS one
                    WHERE one.ripens_at > clock;
                END IF;
                -- The tenant may also have jobs that are being split.
                line := CASE WHEN by_turns THEN whose || line ELSE line END;
                CONTINUE;
            ELSIF NOT locks THEN
                -- Another claim may have locked this job, so look again.
                locks := true;
                line := CASE WHEN by_turns THEN whose || line ELSE line END;
                CONTINUE;
            END IF;
        END IF;
        locks := true;

        SELECT array_agg(member.address) FILTER (WHERE member.bytes_before < 33554432 - total_bytes),
               sum(member.bytes), :ripens_at(member), count(*) < size OR bool_or(member.needs_slot)
        INTO addresses, chunk_bytes, ripens_at, needs_slot
        FROM (SELECT locked.*, sum(locked.bytes) OVER (ROWS UNBOUNDED PRECEDING) - locked.bytes AS bytes_before
              FROM (SELECT locked.*
                    FROM (:chunk_candidates(whose, -2147483648, reach)) AS due CROSS JOIN LATERAL (:lock_candidate(due)) AS locked
                    WHERE due.tenant = whose AND due.chunk_max IS NOT DISTINCT FROM first.chunk_max
                    LIMIT least(size, first.chunk_max)) AS locked) AS member;
        IF first.chunk_max IS NULL AND ripens_at > clock AND passed < 100 THEN
            -- Another claim has locked some of the jobs. It may leave them for the same reason, so try again soon.
            waiting := waiting || jsonb_build_object(whose, false);
            first_ripe_at := least(first_ripe_at, ripens_at, clock + make_interval(secs => 0.025 + 0.05 * random()));
            CONTINUE;
        END IF;

        EXIT WHEN total_calls >= free AND (needs_slot OR total_bytes + chunk_bytes > 1048576);

        chunk := gen_random_uuid();
        RETURN QUERY
        UPDATE :"schema".open_jobs AS j
        SET :lease_terms(holder, clock, lease_s), tries = j.tries + 1,
            heartbeat_at = CASE WHEN total_calls < free THEN clock ELSE clock - interval '1 microsecond' END,
            max_tries = coalesce(j.max_tries, kind_tries), counted = counts, lease_generation = generation,
            chunk_id = chunk, chunk_size = cardinality(addresses)
        WHERE j.ctid = ANY (addresses)
        RETURNING j, NULL::double precision, NULL::boolean;
        GET DIAGNOSTICS leased = ROW_COUNT;
        IF leased = 0 THEN
            refused := refused || first.id;
        ELSE
            room := room - 1;
            total_calls := total_calls + 1;
            total_jobs := total_jobs + leased;
            total_bytes := total_bytes + chunk_bytes;
            by_tenant := coalesce(by_tenant, '{}')
                         || jsonb_build_object(whose, coalesce((by_tenant ->> whose)::bigint, 0) + 1);
        END IF;
        served := served || whose;
    END LOOP;

    :record_starts(of_kind, rate_calls, total_jobs, total_calls);
    ripens_in_s := date_part('epoch', first_ripe_at - clock);
    RETURN NEXT;
END
$$;

-- Counts one more call against a rate limit, if that has room. The lock is the one that the kind's claims take.
CREATE FUNCTION :"schema".take_start(of_kind text, rate_calls integer, rate_s double precision, at timestamptz)
    RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    clock timestamptz;
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || of_kind, 0));
    clock := coalesce(at, clock_timestamp());
    IF rate_calls <= (SELECT sum(s.jobs) FROM :"schema".starts_in_window(of_kind, rate_s, clock) AS s)
       OR (:"schema".room_with_aliases(of_kind, NULL, false, rate_calls, rate_s, clock)).room <= 0 THEN
        RETURN false;
    END IF;
    PERFORM :"schema".add_starts(of_kind, rate_s, clock, 1);
    RETURN true;
END
$$;

GRANT EXECUTE ON FUNCTION :"schema".claim_chunks, :"schema".take_start TO PUBLIC;
