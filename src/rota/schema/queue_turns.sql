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

-- Locks the first `most` of these jobs that can still be claimed.
CREATE FUNCTION :"schema".lock_preferred(ids uuid[], most bigint, clock timestamptz, queues text[], guests text[])
    RETURNS SETOF uuid LANGUAGE plpgsql ROWS 10 SET enable_seqscan = off AS $$
BEGIN
    RETURN QUERY
    SELECT job.id FROM unnest(ids) AS preferred(id) CROSS JOIN LATERAL (
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.id = preferred.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
          AND :may_claim(queues, guests, clock)
        FOR UPDATE SKIP LOCKED
    ) AS job
    LIMIT most;
END
$$;

-- Like claim_limited_jobs, but the queues in `turns` come first. They apply at the priority of the only claim cursor.
-- Where tenants take turns, these queues decide only which of its jobs a tenant gets, and never whose turn it is.
CREATE FUNCTION :"schema".claim_limited_turns(kind text, free integer, lease_s double precision, kind_tries integer,
    lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer,
    rate_s double precision, holder text, at timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], turns jsonb)
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    sample CONSTANT integer := 100;  -- the further jobs that are read to find those of other tenants
    priority  integer := cursor_priorities[1];
    clock     timestamptz := coalesce(at, now());
    chosen    uuid[];
    preferred jsonb;
    leased    integer;
BEGIN
    IF turns IS NOT NULL AND priority >= lowest THEN
        -- The lock of claim_limited_jobs. While this claim waits for it, others may take the first jobs.
        IF coalesce(fleet_limit, tenant_limit, rate_jobs) IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
        END IF;
        -- A job of a higher priority comes before any turn.
        IF priority < 2147483647 AND :"schema".lock_in_order(
            kind, 1, false, :"schema".paused_tenants(clock), NULL, priority + 1, clock, NULL, NULL, NULL, NULL, queues, guests
        ) IS NOT NULL THEN
            turns := '[]';
        END IF;
        IF by_turns THEN
            SELECT jsonb_object_agg(own.tenant, own.ids) INTO preferred
            FROM (SELECT coalesce(job.tenant, '') AS tenant, array_agg(job.id ORDER BY job.ordinality)::text AS ids
                  FROM :"schema".jobs_in_turn(kind, priority, turns, free + sample, clock, queues, guests)
                      WITH ORDINALITY AS job
                  GROUP BY 1) AS own;
        ELSE
            SELECT array_agg(job.id) INTO chosen
            FROM :"schema".jobs_in_turn(kind, priority, turns, free, clock, queues, guests) AS job;
        END IF;
    END IF;
    IF chosen IS NOT NULL THEN
        RETURN QUERY SELECT * FROM :"schema".claim_limited_jobs(
            kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, NULL, NULL, rate_jobs, rate_s,
            holder, at, NULL, NULL, NULL, chosen, queues, guests, NULL);
        GET DIAGNOSTICS leased = ROW_COUNT;
        free := free - leased;
        -- A job that was left shows that a limit is full.
        IF free = 0 OR leased < cardinality(chosen) THEN
            RETURN;
        END IF;
    END IF;
    RETURN QUERY SELECT * FROM :"schema".claim_limited_jobs(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests, preferred);
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".claim_limited_turns, :"schema".claim_limited_jobs, :"schema".lock_for_tenants,
    :"schema".lock_preferred TO PUBLIC;
