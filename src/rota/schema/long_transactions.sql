-- Keeps an application's transaction, which may last long, from locking what running jobs need.

-- The cancellations of running jobs in an application's transaction. Each takes effect at the commit, because a locked
-- job could not renew its lease. If the commit cannot lock the job, it leaves the row to a worker's poll.
CREATE TABLE :"schema".pending_cancels (
    id                 uuid    NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    job_id             uuid    NOT NULL,
    reason             text    NOT NULL,
    skips_compensation boolean NOT NULL,
    with_children      boolean NOT NULL,
    replaces           boolean NOT NULL DEFAULT false  -- it cancels the jobs that this job replaces, and not the job
);

-- The holds of limit keys in an application's transaction. Each takes effect at the commit, because it locks the admission.
CREATE UNLOGGED TABLE :"schema".pending_holds (
    id     uuid             NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    key    text             NOT NULL,
    for_s  double precision NOT NULL,
    job_id uuid
);

-- Locks those of these jobs that are queued, and returns the other open ones. Without `waits`, that includes locked jobs.
CREATE FUNCTION :"schema".lock_queued(ids uuid[], waits boolean) RETURNS uuid[]
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    queued  uuid[];
    locked  uuid[];
    claimed boolean;
BEGIN
    LOOP
        queued := ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (ids) AND :unindexed(o.state) = 'queued');
        -- A condition on the state would keep the lock of a job that is claimed meanwhile. Only a rollback releases it.
        BEGIN
            IF waits THEN
                SELECT array_agg(j.id), bool_or(j.state = 'leased') INTO locked, claimed
                FROM (SELECT o.id, o.state FROM :"schema".open_jobs AS o WHERE o.id = ANY (queued) ORDER BY o.id FOR UPDATE) AS j;
            ELSE
                SELECT array_agg(j.id), bool_or(j.state = 'leased') INTO locked, claimed
                FROM (SELECT o.id, o.state FROM :"schema".open_jobs AS o WHERE o.id = ANY (queued) FOR UPDATE SKIP LOCKED) AS j;
            END IF;
            IF claimed THEN
                RAISE SQLSTATE 'RT000';
            END IF;
            RETURN ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (ids) EXCEPT SELECT unnest(locked));
        EXCEPTION WHEN SQLSTATE 'RT000' THEN
            CONTINUE;
        END;
    END LOOP;
END
$$;

-- See cancel_at_commit.sql.
CREATE FUNCTION :"schema".cancel_at_commit(ids uuid[], why text, forces boolean, children boolean)
    RETURNS TABLE(id uuid, batch_id uuid, state text) LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    running uuid[] := :"schema".lock_queued(ids, true);
BEGIN
    INSERT INTO :"schema".pending_cancels (job_id, reason, skips_compensation, with_children)
    SELECT r.id, why, forces, children FROM unnest(running) AS r(id) ORDER BY r.id;
    RETURN QUERY
    SELECT c.id, c.batch_id, c.state
    FROM :"schema".cancel_jobs(ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(running) ORDER BY 1), why, NULL, forces) AS c
    UNION ALL
    SELECT r.id, NULL, 'leased' FROM unnest(running) AS r(id);
END
$$;

-- The requests of replace keys with cancel_running. The condition lets exactly those roles add one that could update the jobs.
CREATE VIEW :"schema".replace_requests AS
    SELECT p.job_id, p.reason, p.skips_compensation, p.with_children, p.replaces FROM :"schema".pending_cancels AS p
    WHERE p.replaces AND NOT p.skips_compensation AND NOT p.with_children
      AND has_table_privilege(':"schema".open_jobs'::regclass, 'UPDATE')
    WITH CHECK OPTION;
GRANT INSERT ON :"schema".replace_requests TO PUBLIC;

-- Has the commit cancel the started jobs of the replace key that this queued job holds. It takes no lock.
CREATE FUNCTION :"schema".replace_started(of_job uuid, key text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- An old snapshot may not show them, so they are looked up when the request is applied.
    IF current_setting('transaction_isolation') = 'read committed' THEN
        IF NOT :"schema".has_other_job('queued:' || key, of_job) THEN
            RETURN;
        END IF;
    END IF;
    INSERT INTO :"schema".replace_requests VALUES (of_job, 'Replaced by job ' || of_job, false, false, true);
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".replace_started TO PUBLIC;

-- The started jobs of its key that a job replaces, by id. One that waits for a duplicate ends with that instead.
CREATE FUNCTION :"schema".replaced_by(of_job uuid) RETURNS uuid[]
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS n JOIN :"schema".open_jobs AS o ON o.serial_key = n.serial_key
        WHERE n.id = of_job AND o.id <> n.id AND o.serial_turn IS NOT NULL AND :can_share(o, n, n.payload)
          -- If the request is applied late, the job may have run already, and let a newer one pass.
          AND (n.serial_turn IS NULL OR o.id < coalesce(n.replaced_as, n.id))
          AND NOT EXISTS (SELECT FROM :"schema".dependencies AS d WHERE d.job_id = o.id AND d.type = 'duplicate')
        ORDER BY o.id);
END
$$;

-- Carries out a request and deletes it, unless a job stays locked. Like `Store.cancel`, it searches until no descendant is new.
CREATE FUNCTION :"schema".apply_cancel(request :"schema".pending_cancels) RETURNS void
    LANGUAGE plpgsql SET lock_timeout = '200ms' AS $$
DECLARE
    next_ids uuid[] := ARRAY[request.job_id];
    done     uuid[] := '{}';
BEGIN
    IF request.replaces THEN
        next_ids := :"schema".replaced_by(request.job_id);
    END IF;
    WHILE next_ids <> '{}' LOOP
        IF request.with_children THEN
            INSERT INTO :"schema".cancelled_parents SELECT unnest(next_ids), request.reason ON CONFLICT DO NOTHING;
        END IF;
        PERFORM :"schema".cancel_jobs(next_ids, request.reason, clock_timestamp(), request.skips_compensation);
        EXIT WHEN NOT request.with_children;
        PERFORM FROM :"schema".ended_jobs AS e WHERE e.id = ANY (next_ids) ORDER BY e.id FOR UPDATE;
        done := done || next_ids;
        next_ids := ARRAY(SELECT d.id FROM :"schema".descendants(ARRAY[request.job_id], request.skips_compensation) AS d
                          EXCEPT SELECT unnest(done) ORDER BY 1);
    END LOOP;
    DELETE FROM :"schema".pending_cancels AS p WHERE p.id = request.id;
EXCEPTION WHEN lock_not_available OR query_canceled OR deadlock_detected THEN  -- See try_lock_signal.
    RETURN;
END
$$;

-- An old snapshot cannot lock a job whose lease has been renewed since.
CREATE FUNCTION :"schema".cancel_committed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM :"schema".apply_cancel(NEW);
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER cancel_committed AFTER INSERT ON :"schema".pending_cancels DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (current_setting('transaction_isolation') = 'read committed')
    EXECUTE FUNCTION :"schema".cancel_committed();

-- Applies the cancellations that their own transactions have left.
CREATE FUNCTION :"schema".apply_left_cancels() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    request  :"schema".pending_cancels;
    job_ids  uuid[];
    deadline timestamptz := clock_timestamp() + interval '200ms';
BEGIN
    FOR request IN SELECT * FROM :"schema".pending_cancels AS p ORDER BY p.id LIMIT 1000 FOR UPDATE SKIP LOCKED LOOP
        job_ids := CASE WHEN request.replaces THEN :"schema".replaced_by(request.job_id) ELSE ARRAY[request.job_id] END;
        -- One locked job must not use up the time of the others.
        CONTINUE WHEN EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.id = ANY (job_ids))
                  AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.id = ANY (job_ids) FOR UPDATE SKIP LOCKED);
        PERFORM :"schema".apply_cancel(request);
        EXIT WHEN clock_timestamp() > deadline;
    END LOOP;
END
$$;

CREATE FUNCTION :"schema".hold_committed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM :"schema".pending_holds AS p WHERE p.id = NEW.id;
    PERFORM :"schema".hold_key(NEW.key, NEW.for_s, NEW.job_id, clock_timestamp());
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER hold_committed AFTER INSERT ON :"schema".pending_holds DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION :"schema".hold_committed();

-- Whether this transaction, or one of its savepoints, has written a visible row with this xmin.
CREATE FUNCTION :"schema".is_own_write(writer xid) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    own   bigint := pg_current_xact_id_if_assigned()::text;
    ahead bigint := (writer::text::bigint - own) & 4294967295;
BEGIN
    IF own IS NULL OR ahead >= 2147483648 THEN
        RETURN false;
    END IF;
    BEGIN
        RETURN pg_xact_status((own + ahead)::text::xid8) = 'in progress';
    -- A frozen row keeps its xmin, which may seem to be in the future.
    EXCEPTION WHEN invalid_parameter_value THEN
        RETURN false;
    END;
END
$$;

-- Whether this transaction has added or changed a job, holds it back, or has sent it something. A wait for it would not end.
-- The jobs that it runs after count too, and theirs.
CREATE FUNCTION :"schema".awaits_own_commit(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE needed(id) AS (
            SELECT of_job
            UNION
            SELECT d.awaited_id FROM needed AS n
            JOIN :"schema".open_jobs AS o ON o.id = n.id
            JOIN :"schema".dependencies AS d ON d.job_id = n.id AND d.type = 'after' AND d.state IS NULL)
        SELECT FROM needed AS n
        WHERE n.id = ANY (coalesce(nullif(current_setting('rota.held_jobs', true), ''), '{}')::uuid[])
           OR (SELECT :"schema".is_own_write(o.xmin) FROM :"schema".open_jobs AS o WHERE o.id = n.id)
           OR (SELECT :"schema".is_own_write(e.xmin) FROM :"schema".ended_jobs AS e WHERE e.id = n.id)
           OR (SELECT bool_or(:"schema".is_own_write(p.xmin)) FROM :"schema".pending_cancels AS p WHERE p.job_id = n.id)
           OR EXISTS (SELECT FROM :"schema".pending_signals AS p WHERE p.job_id = n.id)
           OR EXISTS (SELECT FROM :"schema".pending_messages AS p WHERE p.job_id = n.id)
           OR EXISTS (SELECT FROM :"schema".pending_wakes AS p WHERE p.job_id = n.id));
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".awaits_own_commit TO PUBLIC;
