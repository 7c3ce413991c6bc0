-- The jobs of one serial key run one at a time, in order. job_tables.sql explains the columns.
--
-- One function, job_ahead, has the rule. Claims apply it, and the trigger take_serial_turn applies it again with a new
-- snapshot. So it does not depend on what an enqueue or a retry could see. The admission only parks the jobs that wait,
-- so that claims need not step over them.

-- The job that has to end before this one may start, or null. `is_admitted` says that this one has the turn of its order
-- key, or a slot of its limit key. An older job may be waiting for those, so it then waits only for one that has started.
CREATE FUNCTION :"schema".job_ahead(key text, of_job uuid, turn boolean, is_admitted boolean, due timestamptz,
    at timestamptz) RETURNS uuid
    LANGUAGE plpgsql STABLE PARALLEL SAFE COST 1 SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    ahead uuid;
    first uuid;
BEGIN
    IF turn THEN
        RETURN NULL;
    END IF;
    -- Most jobs are the only one of their key, and one statement is faster than several.
    IF NOT EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.serial_key = key AND o.id <> of_job
                   UNION ALL
                   SELECT FROM :"schema".holds_of(key, 'serial', 'stopping', at)) THEN
        RETURN NULL;
    END IF;
    ahead := coalesce(
        (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.serial_key = key AND o.serial_turn = true LIMIT 1),
        (SELECT h.job_id FROM :"schema".holds_of(key, 'serial', 'stopping', at) AS h LIMIT 1));
    IF ahead IS NOT NULL OR is_admitted THEN
        RETURN ahead;
    END IF;
    first := :"schema".next_unstarted(key, NULL);
    IF turn IS NULL THEN
        RETURN CASE WHEN first < of_job THEN first END;
    END IF;
    -- Between two rounds, it lets a job pass that was due before it, and that cannot be waiting for it.
    RETURN (SELECT o.id FROM (SELECT * FROM :"schema".open_jobs AS o WHERE o.id = first
                              UNION ALL
                              SELECT * FROM :"schema".open_jobs AS o WHERE o.serial_key = key AND o.serial_turn = false) AS o
            WHERE o.order_key IS NULL
              AND (coalesce(o.parked_at, o.run_after), o.serial_turn IS NOT NULL, o.id) < (due, true, of_job)
            LIMIT 1);
END
$$;

-- The first job of a serial key that has not started and is newer than `after` (null: any).
CREATE FUNCTION :"schema".next_unstarted(key text, after uuid) RETURNS uuid
    LANGUAGE plpgsql STABLE PARALLEL SAFE SET enable_seqscan = off SET enable_bitmapscan = off AS $$
BEGIN
    RETURN (SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.serial_key = key AND o.serial_turn IS NULL AND o.id > coalesce(after, '00000000-0000-0000-0000-000000000000')
            ORDER BY o.serial_turn, o.id LIMIT 1);
END
$$;

-- Whether a serial key has an open job besides this one.
CREATE FUNCTION :"schema".has_other_job(key text, of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.serial_key = key AND o.id <> of_job);
END
$$;

-- One of those jobs, or nulls.
CREATE FUNCTION :"schema".other_job(key text, of_job uuid) RETURNS :"schema".open_jobs
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off AS $$
BEGIN
    RETURN (SELECT o FROM :"schema".open_jobs AS o WHERE o.serial_key = key AND o.id <> of_job
            ORDER BY o.serial_turn DESC, o.id DESC LIMIT 1);
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".other_job TO PUBLIC;

-- Gives a job the turn when it is claimed, or leaves it out of the claim. The lock excludes a concurrent claim of another
-- job of the key. A duplicate may have been dropped since is_claimable, but no other can be now that the row is locked.
CREATE FUNCTION :"schema".take_serial_turn() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF OLD.dedupe_scope = 'queued' AND :"schema".awaits_commit(OLD.id) THEN
        RETURN NULL;
    ELSIF OLD.serial_key IS NULL OR OLD.serial_turn THEN
        RETURN NEW;
    ELSIF NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' serial ' || OLD.serial_key, 0)) THEN
        RETURN NULL;
    END IF;
    IF (:job_ahead(OLD, NEW.started_at)) IS NOT NULL THEN
        RETURN NULL;
    END IF;
    NEW.serial_turn := true;
    RETURN NEW;
END
$$;
CREATE TRIGGER take_serial_turn BEFORE UPDATE OF lease_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(OLD.serial_key, OLD.dedupe_key) IS NOT NULL AND OLD.state = 'queued' AND NEW.state = 'leased')
    EXECUTE FUNCTION :"schema".take_serial_turn();

-- A job that has raised rota.Again might repeat for ever, so it keeps the turn only if a later round could overwrite the
-- work of a newer version. continuing_job lets such a version take over.
CREATE FUNCTION :"schema".serial_job_repeats() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off AS $$
BEGIN
    NEW.serial_turn := OLD.replace_key IS NOT NULL AND NOT EXISTS (
        SELECT FROM :"schema".open_jobs AS o WHERE o.serial_key = OLD.serial_key AND o.kind <> OLD.kind);
    RETURN NEW;
END
$$;
CREATE TRIGGER serial_job_repeats BEFORE UPDATE OF again_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (OLD.serial_turn AND OLD.state = 'leased' AND NEW.again_epoch = OLD.lease_epoch)
    EXECUTE FUNCTION :"schema".serial_job_repeats();

-- Has the admission examine a serial key at a time. If a job waits for it, a worker is notified to do so at once.
CREATE FUNCTION :"schema".free_serial_key(job :"schema".open_jobs, at timestamptz, reason text) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    waiting text := (SELECT o.kind FROM :"schema".open_jobs AS o WHERE o.serial_key = job.serial_key AND o.id <> job.id
                     ORDER BY o.serial_turn DESC LIMIT 1);
BEGIN
    INSERT INTO :"schema".key_holds (until, type, key, reason, job_id) VALUES (at, 'serial', job.serial_key, reason, job.id);
    IF waiting IS NOT NULL THEN
        PERFORM :"schema".wake(ARRAY[waiting]);
    END IF;
END
$$;

-- For a manual retry, an ended job keeps its serial key, whichever statement has ended it, and gets back an open key that
-- it has left to its successor.
CREATE FUNCTION :"schema".keep_keys_for_retry(job :"schema".open_jobs) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    UPDATE :"schema".ended_jobs AS e SET serial_key = job.serial_key WHERE e.id = job.id AND e.serial_key IS NULL;
    IF job.dedupe_key IS NULL AND starts_with(job.serial_key, 'open:') THEN
        UPDATE :"schema".ended_jobs AS e SET dedupe_key = substr(job.serial_key, 6), dedupe_scope = 'open' WHERE e.id = job.id;
    END IF;
END
$$;

-- A queued job without the turn has given it up, has got a new start time, or was added behind another job.
CREATE FUNCTION :"schema".serial_job_moved() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF OLD.serial_turn THEN
        PERFORM :"schema".free_serial_key(NEW, least(OLD.started_at, now()), NULL);
    END IF;
    IF NEW.run_after < :never AND OLD.key_stage IS NOT DISTINCT FROM NEW.key_stage
       AND :"schema".has_other_job(NEW.serial_key, NEW.id) THEN
        INSERT INTO :"schema".key_holds (until, type, key, job_id) VALUES (NEW.run_after, 'serial', NEW.serial_key, NEW.id);
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER serial_job_moved AFTER UPDATE OF run_after, serial_key ON :"schema".open_jobs FOR EACH ROW
    WHEN (NEW.serial_key IS NOT NULL AND NEW.serial_turn IS NOT TRUE AND NEW.state = 'queued')
    EXECUTE FUNCTION :"schema".serial_job_moved();

-- Whether a transaction may be ending this job. The block is rolled back, because its lock would delay the job.
CREATE FUNCTION :"schema".may_be_ending(of_job uuid) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    is_locked boolean;
BEGIN
    PERFORM FROM :"schema".open_jobs AS o WHERE o.id = of_job FOR KEY SHARE SKIP LOCKED;
    is_locked := NOT FOUND;
    RAISE SQLSTATE 'RT000';
EXCEPTION WHEN SQLSTATE 'RT000' THEN
    RETURN is_locked;
END
$$;

-- For the admission: parks those of the jobs `moved` that have to wait, and releases the parked jobs of these keys that
-- need not. A job that has further keys moves on to wait for those.
-- A job that ends has its key examined only if it sees another job. One that is ending now may have checked that before
-- the next was committed, so its key is examined again.
CREATE FUNCTION :"schema".examine_serial_keys(keys text[], moved uuid[], a :"schema".admission, OUT kinds text[],
    OUT due_at timestamptz, OUT order_keys text[], OUT limit_keys text[]) LANGUAGE plpgsql AS $$
BEGIN
    UPDATE :"schema".open_jobs AS j SET key_stage = 'serial', parked_at = j.run_after, run_after = :never
    WHERE j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.id = ANY (moved) AND o.key_stage IS NULL AND o.has_turn IS NULL AND o.run_after <= a.clock
          AND :unindexed(o.state) = 'queued' AND :job_ahead(o, a.clock) IS NOT NULL
        FOR NO KEY UPDATE SKIP LOCKED));

    WITH first AS MATERIALIZED (
        SELECT k.key, o.id, CASE WHEN o.key_stage = 'serial' THEN :job_ahead(o, a.clock) IS NULL END AS is_free
        FROM (SELECT DISTINCT unnest(keys) AS key) AS k CROSS JOIN LATERAL (
            (SELECT * FROM :"schema".open_jobs AS o WHERE o.serial_key = k.key AND o.serial_turn IS NULL
             ORDER BY o.serial_turn, o.id LIMIT 1)
            UNION ALL
            (SELECT * FROM :"schema".open_jobs AS o WHERE o.serial_key = k.key AND o.serial_turn IS NOT NULL OFFSET 0)) AS o
    ), free AS MATERIALIZED (
        SELECT first.key, (SELECT l.id FROM :"schema".open_jobs AS l WHERE l.id = first.id AND l.key_stage = 'serial'
                           FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM first WHERE first.is_free
    ), missed AS (
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT a.clock + interval '0.2 s', 'serial', free.key FROM free WHERE free.id IS NULL
        UNION
        SELECT a.clock + interval '0.2 s', 'serial', first.key FROM first
        WHERE CASE WHEN first.is_free IS NOT TRUE AND :"schema".has_other_job(first.key, first.id)
                   THEN :"schema".may_be_ending(first.id) END
    ), released AS (
        UPDATE :"schema".open_jobs AS j
        SET key_stage = CASE WHEN j.order_key IS NOT NULL THEN 'order' WHEN j.limit_key IS NOT NULL THEN 'limit' END,
            run_after = CASE WHEN coalesce(j.order_key, j.limit_key) IS NULL THEN j.parked_at ELSE j.run_after END,
            parked_at = CASE WHEN coalesce(j.order_key, j.limit_key) IS NOT NULL THEN j.parked_at END,
            key_xact = DEFAULT
        WHERE j.id = ANY (ARRAY(SELECT free.id FROM free))
        RETURNING j.kind, j.run_after, j.key_stage, j.order_key, j.limit_key
    )
    SELECT array_agg(r.kind) FILTER (WHERE r.key_stage IS NULL), min(r.run_after) FILTER (WHERE r.key_stage IS NULL),
           array_agg(r.order_key) FILTER (WHERE r.key_stage = 'order'),
           array_agg(r.limit_key) FILTER (WHERE r.key_stage = 'limit')
    INTO kinds, due_at, order_keys, limit_keys FROM released AS r;
END
$$;

GRANT EXECUTE ON FUNCTION :"schema".job_ahead, :"schema".next_unstarted, :"schema".has_other_job, :"schema".may_be_ending,
    :"schema".examine_serial_keys TO PUBLIC;
