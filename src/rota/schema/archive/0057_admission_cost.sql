-- Admission finds the rows that it has locked by their position, and reports how many jobs it has admitted.
-- oldest program: 23

-- A job with a key has ended or was deleted. One that has failed holds its order key, unless a worker of release 0.2.0
-- has dropped the key, so that no retry could free it.
CREATE OR REPLACE FUNCTION :"schema".keyed_job_ended()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off'
AS $$
DECLARE
    blocks   boolean;
    stopping text;
    free_at  timestamptz;
BEGIN
    -- Starting these plain statements takes less time than starting one with a join.
    SELECT e.state = 'failed' AND e.order_key IS NOT NULL, CASE WHEN e.runs_until IS NOT NULL THEN 'stopping' END,
           coalesce(e.runs_until, e.finished_at)
    INTO blocks, stopping, free_at FROM :"schema".ended_jobs AS e WHERE e.id = OLD.id;
    free_at := coalesce(free_at, now());
    IF OLD.limit_key IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES (free_at, 'limit', OLD.limit_key, stopping, OLD.id);
    END IF;
    IF blocks THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES ('infinity', 'order', OLD.order_key, 'failed', OLD.id);
    ELSIF OLD.order_key IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES (free_at, 'order', OLD.order_key, stopping, OLD.id);
    END IF;
    RETURN NULL;
END
$$;

-- Gives each of these order keys to its first job, if that is parked and nothing holds the key. A job that has a limit
-- key moves on to wait for that.
CREATE OR REPLACE FUNCTION :"schema".admit_in_order(keys text[], clock timestamptz, OUT kinds text[], OUT limit_keys text[])
    RETURNS record LANGUAGE plpgsql
AS $$
BEGIN
    WITH first AS MATERIALIZED (
        SELECT k.key, (SELECT o.ctid FROM :"schema".open_jobs AS o WHERE o.ctid = head.ctid AND o.key_stage = 'order'
                       FOR NO KEY UPDATE SKIP LOCKED) AS locked
        FROM (SELECT DISTINCT unnest(keys) AS key) AS k CROSS JOIN LATERAL (
            SELECT o.ctid, o.key_stage FROM :"schema".open_jobs AS o WHERE o.order_key = k.key
            ORDER BY o.has_turn, o.id LIMIT 1
        ) AS head
        WHERE head.key_stage = 'order'
          AND (SELECT true FROM :"schema".key_holds AS h
               WHERE h.key = k.key AND h.type = 'order' AND h.reason IS NOT NULL LIMIT 1) IS NULL
    ), turned AS (
        UPDATE :"schema".open_jobs AS j
        SET has_turn = true,
            key_stage = CASE WHEN j.limit_key IS NULL THEN 'admitted' ELSE 'limit' END,
            run_after = CASE WHEN j.limit_key IS NULL THEN clock ELSE j.run_after END,
            parked_at = CASE WHEN j.limit_key IS NOT NULL THEN j.parked_at END
        WHERE j.ctid = ANY (ARRAY(SELECT first.locked FROM first))
        RETURNING j.kind, j.order_key, j.limit_key
    ), missed AS (
        -- Another transaction has locked the job, or has changed it since this statement began.
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT clock + interval '0.2 s', 'order', first.key FROM first
        WHERE first.key NOT IN (SELECT t.order_key FROM turned AS t)
    )
    SELECT array_agg(t.kind) FILTER (WHERE t.limit_key IS NULL),
           array_agg(t.limit_key) FILTER (WHERE t.limit_key IS NOT NULL)
    INTO kinds, limit_keys FROM turned AS t;
END
$$;

-- Parks the jobs with a key that have become due, and admits those whose turn it is. Returns the kind of each, or
-- null if another worker is doing the same. A parked job is due in the year 9999, so no claim reads it.
CREATE OR REPLACE FUNCTION :"schema".admit_jobs(at timestamptz)
    RETURNS text[] LANGUAGE plpgsql SET enable_seqscan TO 'off' SET enable_bitmapscan TO 'off' SET enable_sort TO 'off'
        SET jit TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
DECLARE
    clock      timestamptz := coalesce(at, now());
    order_keys text[];
    limit_keys text[];
    kinds      text[];
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' admission', 0)) THEN
        RETURN NULL;
    END IF;
    WITH parked AS (
        UPDATE :"schema".open_jobs AS j
        SET key_stage = CASE WHEN j.order_key IS NULL THEN 'limit' ELSE 'order' END,
            parked_at = coalesce(j.parked_at, j.run_after), run_after = '9999-01-01 00:00+00'
        WHERE j.ctid = ANY (ARRAY(
            SELECT o.ctid FROM :"schema".open_jobs AS o
            WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
              AND o.state || '' = 'queued'
            ORDER BY o.run_after, o.id LIMIT 1000 FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING j.key_stage AS type, coalesce(j.order_key, j.limit_key) AS key
    ), over AS (
        DELETE FROM :"schema".key_holds AS h
        WHERE h.ctid = ANY (ARRAY(SELECT d.ctid FROM :"schema".key_holds AS d WHERE d.until <= clock
                                  ORDER BY d.until LIMIT 1000))
        RETURNING h.type, h.key
    )
    SELECT array_agg(k.key) FILTER (WHERE k.type = 'order'), array_agg(k.key) FILTER (WHERE k.type = 'limit')
    INTO order_keys, limit_keys FROM (SELECT * FROM parked UNION ALL SELECT * FROM over) AS k;

    IF array_position(limit_keys, NULL) IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT DISTINCT clock, 'limit', o.limit_key FROM :"schema".open_jobs AS o
        WHERE o.limit_key IS NOT NULL AND o.key_stage = 'limit';
        limit_keys := array_remove(limit_keys, NULL);
    END IF;
    IF order_keys <> '{}' THEN
        SELECT a.first_kinds, limit_keys || a.more_keys INTO kinds, limit_keys
        FROM :"schema".admit_in_order(order_keys, clock) AS a(first_kinds, more_keys);
    END IF;
    IF limit_keys <> '{}' THEN
        kinds := kinds || :"schema".admit_within_limits(limit_keys, clock);
    END IF;
    IF kinds <> '{}' THEN
        PERFORM :"schema".wake(ARRAY(SELECT DISTINCT unnest(kinds)), at);
    END IF;
    RETURN coalesce(kinds, '{}');
END
$$;
