-- The turns of a kind's queues, which worker/claiming/queue_turns.py decides. `turns` is a JSON array of QueueCursor
-- (queue/claims/claim_cursor.py). A claim takes the jobs of the first queue, and goes on to the next if they run out.

-- The first `most` due jobs of a kind and priority in these queues, each with the number of its turn.
CREATE FUNCTION :"schema".jobs_in_turn(of_kind text, of_priority integer, turns jsonb, most bigint, clock timestamptz,
    queues text[], guests text[]) RETURNS TABLE (turn integer, queue text, run_after timestamptz, id uuid, tenant text)
    LANGUAGE plpgsql STABLE SET enable_sort = off AS $$
BEGIN
    RETURN QUERY :in_turn(OFFSET 0, t.number, o.queue, o.run_after, o.id, o.tenant) LIMIT most;
END
$$;

-- Locks those jobs, and skips the ones that another claim has locked.
CREATE FUNCTION :"schema".lock_in_turn(of_kind text, of_priority integer, turns jsonb, most bigint, clock timestamptz,
    queues text[], guests text[]) RETURNS SETOF :"schema".open_jobs
    LANGUAGE plpgsql SET enable_sort = off AS $$
BEGIN
    RETURN QUERY :in_turn(FOR UPDATE SKIP LOCKED, o.*) LIMIT most;
END
$$;

-- The start of the first due job in each of these queues that has one.
CREATE FUNCTION :"schema".queue_heads(of_kind text, of_priority integer, turns jsonb, clock timestamptz, queues text[],
    guests text[]) RETURNS TABLE (turn integer, run_after timestamptz)
    LANGUAGE plpgsql STABLE SET enable_sort = off AS $$
DECLARE
    most CONSTANT integer := 1;
BEGIN
    RETURN QUERY :in_turn(OFFSET 0, t.number, o.run_after);
END
$$;

-- Like claim_within_limits, but the queues in `turns` come first. They apply at the priority of the only claim cursor.
CREATE FUNCTION :"schema".claim_turns_within_limits(kind text, free integer, lease_s double precision, kind_tries integer,
    lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer,
    rate_s double precision, holder text, at timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], turns jsonb)
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    sample CONSTANT integer := 100;  -- the jobs that are read to see whether a queue has only one tenant
    priority integer := cursor_priorities[1];
    clock    timestamptz := coalesce(at, now());
    step     jsonb;                  -- the turns that are claimed together
    first    record;                 -- their first jobs
    leased   integer;
BEGIN
    IF turns IS NOT NULL AND priority >= lowest THEN
        -- The lock of claim_within_limits. While this claim waits for it, others may take the first jobs.
        IF coalesce(fleet_limit, tenant_limit, rate_jobs) IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
        END IF;
        -- A job of a higher priority comes before any turn.
        IF priority < 2147483647 AND :"schema".lock_in_order(
            kind, 1, false, :"schema".paused_tenants(clock), NULL, priority + 1, clock, NULL, NULL, NULL, NULL, queues, guests
        ) IS NOT NULL THEN
            turns := '[]';
        END IF;
        FOR step IN SELECT turns WHERE NOT by_turns
                    UNION ALL
                    SELECT jsonb_build_array(turn) FROM jsonb_array_elements(turns) AS turn WHERE by_turns
        LOOP
            SELECT array_agg(job.id) AS ids, min(job.run_after) AS run_after,
                   by_turns AND (count(*) = sample OR min(coalesce(job.tenant, '')) <> max(job.tenant)) AS has_tenants
            INTO first
            FROM :"schema".jobs_in_turn(kind, priority, step, CASE WHEN by_turns THEN sample ELSE free END,
                                        clock, queues, guests) AS job;
            CONTINUE WHEN first.ids IS NULL;
            IF first.has_tenants THEN
                -- The tenants take turns within this queue. As a guest, the kind has only the jobs that name it.
                RETURN QUERY SELECT * FROM :"schema".claim_within_limits(
                    kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, true, step -> 0 ->> 'last_tenant',
                    rate_jobs, rate_s, holder, at, '{""}', ARRAY[priority], ARRAY[first.run_after], NULL,
                    ARRAY(SELECT name FROM jsonb_extract_path_text(step, '0', 'queue') AS name
                          WHERE queues IS NULL OR name = ANY (queues)),
                    CASE WHEN step -> 0 -> 'is_default' = 'true' THEN guests ELSE ARRAY[kind] END);
            ELSE
                RETURN QUERY SELECT * FROM :"schema".claim_within_limits(
                    kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, NULL, NULL,
                    rate_jobs, rate_s, holder, at, NULL, NULL, NULL, first.ids, queues, guests);
            END IF;
            GET DIAGNOSTICS leased = ROW_COUNT;
            free := free - leased;
            -- Without turns of tenants, a job that was left shows that a limit is full.
            IF free = 0 OR (NOT by_turns AND leased < cardinality(first.ids)) THEN
                RETURN;
            END IF;
        END LOOP;
    END IF;
    RETURN QUERY SELECT * FROM :"schema".claim_within_limits(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
END
$$;
