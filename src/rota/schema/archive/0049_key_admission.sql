-- Admits the jobs that have an order key or a limit key. See docs/adr/0025-start-conditions.md.
-- oldest program: 23

-- Jobs without start conditions have no entry in these five indexes.
CREATE INDEX open_jobs_queue ON :"schema".open_jobs (kind, queue COLLATE "C", run_after)
    WHERE queue IS NOT NULL AND state = 'queued';
CREATE INDEX open_jobs_expiry ON :"schema".open_jobs (expires_at) WHERE expires_at IS NOT NULL AND started_at IS NULL;
CREATE INDEX open_jobs_unexamined ON :"schema".open_jobs (run_after, id)
    WHERE coalesce(order_key, limit_key) IS NOT NULL AND key_stage IS NULL;
CREATE INDEX open_jobs_order_key ON :"schema".open_jobs (order_key, has_turn, id) WHERE order_key IS NOT NULL;
CREATE INDEX open_jobs_limit_key ON :"schema".open_jobs (limit_key, key_stage, priority DESC, parked_at, id)
    WHERE limit_key IS NOT NULL;
CREATE INDEX key_holds_key ON :"schema".key_holds (key, type, reason, until) WHERE reason IS NOT NULL;

-- A job with a key has ended or was deleted. One that has failed holds its order key, unless a worker of release 0.2.0
-- has dropped the key, so that no retry could free it.
CREATE FUNCTION :"schema".keyed_job_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $function$
BEGIN
    INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
    SELECT CASE held.reason WHEN 'failed' THEN 'infinity' WHEN 'stopping' THEN e.runs_until
                            ELSE coalesce(e.finished_at, now()) END, k.type, k.key, held.reason, OLD.id
    FROM (VALUES ('order', OLD.order_key), ('limit', OLD.limit_key)) AS k(type, key)
    LEFT JOIN :"schema".ended_jobs AS e ON e.id = OLD.id
    CROSS JOIN LATERAL (
        SELECT CASE WHEN e.state = 'failed' AND k.type = 'order' AND e.order_key IS NOT NULL THEN 'failed'
                    WHEN e.runs_until IS NOT NULL THEN 'stopping' END AS reason) AS held
    WHERE k.key IS NOT NULL;
    RETURN NULL;
END
$function$;
CREATE TRIGGER keyed_job_ended AFTER DELETE ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(OLD.order_key, OLD.limit_key) IS NOT NULL) EXECUTE FUNCTION :"schema".keyed_job_ended();

-- A job that is parked or admitted was claimed, requeued or moved. Unless it is running, it must be examined again.
CREATE FUNCTION :"schema".keyed_job_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $function$
BEGIN
    IF NEW.state = 'queued' AND (OLD.state = 'leased' OR OLD.run_after <> NEW.run_after) THEN
        UPDATE :"schema".open_jobs AS o SET key_stage = NULL WHERE o.id = NEW.id;
        IF NEW.limit_key IS NOT NULL THEN
            INSERT INTO :"schema".key_holds (until, type, key)
            VALUES (least(coalesce(OLD.parked_at, OLD.run_after), now()), 'limit', NEW.limit_key);
        END IF;
    ELSIF NEW.state = 'leased' AND OLD.state = 'queued' AND NEW.key_rate_s IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES (NEW.started_at + make_interval(secs => NEW.key_rate_s), 'limit', NEW.limit_key, 'started', NEW.id);
    END IF;
    RETURN NULL;
END
$function$;
CREATE TRIGGER keyed_job_changed AFTER UPDATE OF state, run_after ON :"schema".open_jobs FOR EACH ROW
    WHEN (OLD.key_stage = NEW.key_stage) EXECUTE FUNCTION :"schema".keyed_job_changed();

-- A failed job with an order key was retried or deleted.
CREATE FUNCTION :"schema".blocking_job_removed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $function$
BEGIN
    DELETE FROM :"schema".key_holds AS h
    WHERE h.key = OLD.order_key AND h.type = 'order' AND h.reason = 'failed' AND h.job_id = OLD.id;
    INSERT INTO :"schema".key_holds (until, type, key) VALUES (OLD.finished_at, 'order', OLD.order_key);
    RETURN NULL;
END
$function$;
CREATE TRIGGER blocking_job_removed AFTER DELETE ON :"schema".ended_jobs FOR EACH ROW
    WHEN (OLD.order_key IS NOT NULL AND OLD.state = 'failed') EXECUTE FUNCTION :"schema".blocking_job_removed();

-- Paused jobs take no place in the limits of their key, so all such keys are examined when a pause begins or ends.
CREATE FUNCTION :"schema".pause_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $function$
BEGIN
    INSERT INTO :"schema".key_holds (until, type)
    SELECT at, 'limit' FROM unnest(ARRAY[coalesce(NEW.paused_at, OLD.paused_at), NEW.until]) AS at WHERE isfinite(at);
    RETURN NULL;
END
$function$;
CREATE TRIGGER pause_changed AFTER INSERT OR UPDATE OR DELETE ON :"schema".pauses FOR EACH ROW
    EXECUTE FUNCTION :"schema".pause_changed();

-- Gives each of these order keys to its first job, if that is parked and nothing holds the key. A job that has a limit
-- key moves on to wait for that.
CREATE FUNCTION :"schema".admit_in_order(keys text[], clock timestamptz, OUT kinds text[], OUT limit_keys text[])
    LANGUAGE plpgsql AS $function$
BEGIN
    WITH first AS MATERIALIZED (
        SELECT k.key, (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = head.id AND o.key_stage = 'order'
                       FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM (SELECT DISTINCT unnest(keys) AS key) AS k CROSS JOIN LATERAL (
            SELECT o.id, o.key_stage FROM :"schema".open_jobs AS o WHERE o.order_key = k.key
            ORDER BY o.has_turn, o.id LIMIT 1
        ) AS head
        WHERE head.key_stage = 'order'
          AND (SELECT true FROM :"schema".key_holds AS h
               WHERE h.key = k.key AND h.type = 'order' AND h.reason IS NOT NULL LIMIT 1) IS NULL
    ), locked_elsewhere AS (
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT clock + interval '0.2 s', 'order', first.key FROM first WHERE first.id IS NULL
    ), turned AS (
        UPDATE :"schema".open_jobs AS j
        SET has_turn = true,
            key_stage = CASE WHEN j.limit_key IS NULL THEN 'admitted' ELSE 'limit' END,
            run_after = CASE WHEN j.limit_key IS NULL THEN clock ELSE j.run_after END,
            parked_at = CASE WHEN j.limit_key IS NOT NULL THEN j.parked_at END
        WHERE j.id = ANY (ARRAY(SELECT first.id FROM first))
        RETURNING j.kind, j.limit_key
    )
    SELECT array_agg(t.kind) FILTER (WHERE t.limit_key IS NULL),
           array_agg(t.limit_key) FILTER (WHERE t.limit_key IS NOT NULL)
    INTO kinds, limit_keys FROM turned AS t;
END
$function$;

-- Admits the parked jobs of these limit keys that fit, and returns their kinds. A job that is admitted counts against
-- both limits before it starts, so a claim has nothing to check.
CREATE FUNCTION :"schema".admit_within_limits(keys text[], clock timestamptz) RETURNS text[]
    LANGUAGE plpgsql AS $function$
DECLARE
    most CONSTANT integer := 1000;  -- the jobs that one call admits
    paused text[] := ARRAY(SELECT p.scope || ':' || p.name FROM :"schema".pauses AS p
                           WHERE p.scope <> 'all' AND (p.until IS NULL OR p.until > clock));
    kinds  text[];
BEGIN
    keys := ARRAY(SELECT DISTINCT unnest(keys));
    IF paused <> '{}' THEN
        UPDATE :"schema".open_jobs AS j SET key_stage = 'limit', parked_at = j.run_after, run_after = '9999-01-01 00:00+00'
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.limit_key = ANY (keys) AND o.limit_key IS NOT NULL AND o.key_stage = 'admitted'
              AND o.state || '' = 'queued' AND ARRAY['kind:' || o.kind, 'tenant:' || o.tenant] && paused
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
    WITH parked AS NOT MATERIALIZED (
        SELECT * FROM :"schema".open_jobs AS o
        WHERE o.key_stage = 'limit' AND NOT ARRAY['kind:' || o.kind, 'tenant:' || o.tenant] && paused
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
$function$;

-- Parks the jobs with a key that have become due, and admits those whose turn it is. Returns their kinds, or null if
-- another worker is doing the same. A parked job is due in the year 9999, so no claim reads it.
CREATE FUNCTION :"schema".admit_jobs(at timestamptz) RETURNS text[]
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $function$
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
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM :"schema".open_jobs AS o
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
    kinds := ARRAY(SELECT DISTINCT unnest(kinds));
    IF kinds <> '{}' THEN
        PERFORM :"schema".wake(kinds, at);
    END IF;
    RETURN kinds;
END
$function$;

REVOKE EXECUTE ON FUNCTION :"schema".keyed_job_ended, :"schema".keyed_job_changed, :"schema".blocking_job_removed,
    :"schema".pause_changed FROM PUBLIC;
