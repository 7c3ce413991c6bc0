-- Refuses a wait that cannot end, because it leads back to the waiting job through the line of a serial key.

-- Follows the waits of these jobs, and returns each job that they reach through a serial key. `held` is the first job on
-- that way that waits for such a key. The search has a bound, and `rota doctor` reports what it misses.
CREATE FUNCTION :"schema".reached_through_keys(jobs uuid[], clock timestamptz) RETURNS TABLE (id uuid, held uuid)
    LANGUAGE sql STABLE SET enable_seqscan = off SET jit = off AS $$
    WITH RECURSIVE reached(id, held) AS (
        SELECT unnest(jobs), NULL::uuid
        UNION
        SELECT next.id, coalesce(reached.held, next.held)
        FROM reached CROSS JOIN LATERAL (:job_by_id(open_jobs, reached.id)) AS o CROSS JOIN LATERAL (
            SELECT :job_ahead(o, clock), o.id
            UNION ALL
            SELECT unnest(o.awaited_results), NULL WHERE o.state = 'leased'
            UNION ALL
            SELECT d.awaited_id, NULL FROM :"schema".dependencies AS d
            WHERE d.job_id = o.id AND d.state IS NULL AND d.type <> 'spawn'
              AND (SELECT s.abandoned FROM :"schema".steps AS s WHERE s.job_id = o.id AND s.name = d.step) IS NOT TRUE
            UNION ALL
            (SELECT first.id, NULL FROM :"schema".first_in_order(o.order_key, NULL) AS first
             WHERE o.order_key IS NOT NULL AND o.has_turn IS NULL LIMIT 1)
        ) AS next(id, held)
        WHERE next.id IS NOT NULL
    )
    SELECT * FROM (SELECT * FROM reached LIMIT 50000) AS some_jobs WHERE some_jobs.held IS NOT NULL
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
    RETURN (SELECT format('this wait could never end: job %s cannot start before job %s has ended, because the jobs of a '
                          'unique key run one at a time. Give it another key, or do not wait for it', r.held, waiter)
            FROM :"schema".reached_through_keys(jobs, clock) AS r WHERE r.id = waiter LIMIT 1);
END
$$;

GRANT EXECUTE ON FUNCTION :"schema".reached_through_keys, :"schema".key_cycle TO PUBLIC;
