-- Refuses a wait without a timeout that leads back to the waiting job through the line of a serial key.

-- The jobs that a job waits for without a timeout, and why: through a `unique` key, an `order` key, or directly (null).
CREATE FUNCTION :"schema".jobs_awaited_by(of_job uuid, clock timestamptz) RETURNS TABLE (id uuid, key_type text)
    LANGUAGE sql STABLE AS $$
    SELECT next.id, next.key_type FROM (:job_by_id(open_jobs, of_job)) AS o CROSS JOIN LATERAL (
        SELECT :job_ahead(o, clock), 'unique'
        UNION ALL
        SELECT unnest(o.awaited_results), NULL WHERE o.state = 'leased'
        UNION ALL
        SELECT d.awaited_id, NULL FROM :"schema".dependencies AS d
        WHERE d.job_id = o.id AND d.state IS NULL AND d.type <> 'spawn' AND NOT d.has_timeout
          AND (SELECT s.abandoned FROM :"schema".steps AS s WHERE s.job_id = o.id AND s.name = d.step) IS NOT TRUE
        UNION ALL
        (SELECT first.id, 'order' FROM :"schema".first_in_order(o.order_key, NULL) AS first
         WHERE o.order_key IS NOT NULL AND o.has_turn IS NULL LIMIT 1)
    ) AS next(id, key_type)
    WHERE next.id <> o.id
$$;

-- Follows the waits of these jobs, and returns each job that they reach through a serial key. The search has a bound, and
-- `rota doctor` reports what it misses.
CREATE FUNCTION :"schema".reached_through_keys(jobs uuid[], clock timestamptz) RETURNS SETOF uuid
    LANGUAGE sql STABLE SET enable_seqscan = off SET jit = off AS $$
    WITH RECURSIVE reached(id, has_key) AS (
        SELECT unnest(jobs), false
        UNION
        SELECT next.id, reached.has_key OR next.key_type IS NOT DISTINCT FROM 'unique'
        FROM reached CROSS JOIN LATERAL :"schema".jobs_awaited_by(reached.id, clock) AS next
    )
    SELECT some_jobs.id FROM (SELECT * FROM reached LIMIT 50000) AS some_jobs WHERE some_jobs.has_key
$$;

-- Describes a shortest way on which reached_through_keys gets from these jobs to the waiter. There must be one.
CREATE FUNCTION :"schema".way_through_keys(waiter uuid, jobs uuid[], clock timestamptz) RETURNS text
    LANGUAGE sql STABLE SET enable_seqscan = off SET jit = off AS $$
    WITH RECURSIVE reached(id, has_key, way) AS (
        SELECT given.id, false, 'job ' || given.id FROM unnest(jobs) AS given(id)
        UNION ALL
        (SELECT DISTINCT ON (1, 2) next.id, reached.has_key OR next.key_type IS NOT DISTINCT FROM 'unique',
                left(reached.way || ', which waits for job ' || next.id
                     || coalesce(' because they share their ' || next.key_type || ' key', ''), 2000)
         FROM reached CROSS JOIN LATERAL :"schema".jobs_awaited_by(reached.id, clock) AS next)
    )
    SELECT reached.way FROM reached WHERE reached.id = waiter AND reached.has_key LIMIT 1
$$;

-- Why a running job cannot wait for these jobs, or null. The caller stores the wait in the same transaction. The text is
-- also in queue/memory/serial_keys.py.
CREATE FUNCTION :"schema".key_cycle(waiter uuid, jobs uuid[], clock timestamptz) RETURNS text
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM FROM :"schema".open_jobs AS o WHERE o.serial_key IS NOT NULL ORDER BY o.serial_key LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    IF (SELECT o.serial_key FROM :"schema".open_jobs AS o WHERE o.id = waiter) IS NULL THEN
        PERFORM FROM :"schema".reached_through_keys(jobs, clock) LIMIT 1;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    -- Of two jobs that begin to wait for each other, the second to get this lock sees the cycle.
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' key cycles', 0));
    RETURN (SELECT format('this wait is circular: job %s would wait for %s. Give two jobs that share a key different keys, '
                          'or do not wait', waiter, :"schema".way_through_keys(waiter, jobs, clock))
            FROM :"schema".reached_through_keys(jobs, clock) AS r(id) WHERE r.id = waiter LIMIT 1);
END
$$;

GRANT EXECUTE ON FUNCTION :"schema".jobs_awaited_by, :"schema".reached_through_keys, :"schema".way_through_keys,
    :"schema".key_cycle TO PUBLIC;
