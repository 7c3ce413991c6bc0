-- Cancels jobs, and the children that are added after their parent was cancelled with its children.
--
-- Such a cancellation records the job and each descendant here, locks their rows, and then searches for children again.
-- A transaction that has added a child locks the parent as it commits, and then reads this table. So one of the two sees
-- the other.

-- A row is deleted when its job is retried or deleted.
CREATE TABLE :"schema".cancelled_parents (
    job_id uuid NOT NULL,
    reason text NOT NULL,
    CONSTRAINT cancelled_parents_pkey PRIMARY KEY (job_id)
);

-- Waits for a cancellation of this job, and makes a later one wait for this transaction.
CREATE FUNCTION :"schema".lock_parent(of_job uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- This saves the subtransaction.
    PERFORM FROM :"schema".open_jobs AS o
    WHERE o.id = of_job AND current_setting('transaction_isolation') = 'read committed' FOR KEY SHARE SKIP LOCKED;
    IF FOUND THEN
        RETURN;
    END IF;
    BEGIN
        PERFORM FROM :"schema".open_jobs AS o WHERE o.id = of_job FOR KEY SHARE;
        IF NOT FOUND THEN
            PERFORM FROM :"schema".ended_jobs AS e WHERE e.id = of_job FOR KEY SHARE;
        END IF;
    -- In a deadlock, the other transaction already waits for this one. An old snapshot cannot lock a changed row.
    EXCEPTION WHEN deadlock_detected OR serialization_failure THEN
        RETURN;
    END;
END
$$;

-- Returns why the children of a job are cancelled, or null. Only the primary key shows a row that is newer than the
-- snapshot of a transaction above READ COMMITTED.
CREATE FUNCTION :"schema".reason_for_children(of_job uuid) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    stored text := (SELECT c.reason FROM :"schema".cancelled_parents AS c WHERE c.job_id = of_job);
BEGIN
    IF stored IS NOT NULL OR current_setting('transaction_isolation') = 'read committed' THEN
        RETURN stored;
    END IF;
    BEGIN
        INSERT INTO :"schema".cancelled_parents VALUES (of_job, '');
        RAISE SQLSTATE 'RT000';
    EXCEPTION
        WHEN SQLSTATE 'RT000' THEN RETURN NULL;
        WHEN unique_violation THEN RETURN 'Its parent was cancelled';
    END;
END
$$;

-- Returns since when the new children of a cancelled job are part of its compensation, or null if they are not yet.
-- That begins when a step raises JobCancelled. A task that handles another error may never get that, so its request counts.
CREATE FUNCTION :"schema".compensating_since(of_job uuid) RETURNS timestamptz
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job record;
BEGIN
    SELECT o.compensation_asked_at, o.handles_error INTO job FROM :"schema".open_jobs AS o WHERE o.id = of_job;
    IF job.compensation_asked_at IS NULL OR job.handles_error IS NOT FALSE THEN
        RETURN job.compensation_asked_at;
    END IF;
    IF (SELECT s.state FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.ended_at IS NOT NULL AND s.number IS NOT NULL
        ORDER BY s.number DESC LIMIT 1) = 'failed' THEN
        RETURN job.compensation_asked_at;
    END IF;
    RETURN (SELECT min(s.ended_at) FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.state = 'cancelled');
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".compensating_since TO PUBLIC;

-- Cancels a new child before any worker can see it. It spares a compensation and the parent's on_failure job.
CREATE FUNCTION :"schema".cancel_late_child() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    why text;
BEGIN
    PERFORM :"schema".lock_parent(NEW.parent_id);
    why := :"schema".reason_for_children(NEW.parent_id);
    IF why IS NULL THEN
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM :"schema".open_jobs AS o
               WHERE o.id = NEW.parent_id AND o.cancel_asked_at IS NULL AND :"schema".compensating_since(o.id) IS NOT NULL)
       OR EXISTS (SELECT FROM :"schema".tries AS t WHERE t.job_id = NEW.parent_id AND NEW.id = ANY (t.undo_jobs)) THEN
        RETURN NULL;
    END IF;
    WITH ended AS (
        DELETE FROM :"schema".open_jobs AS o WHERE o.id = NEW.id RETURNING o.*
    ), kept AS (
        INSERT INTO :"schema".ended_jobs (state, finished_at, run_after, tries, last_error, :carried_columns)
        SELECT 'cancelled', created_at, run_after, tries, why, :carried_columns FROM ended
    )
    INSERT INTO :"schema".cancelled_parents SELECT ended.id, why FROM ended ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
-- A job that a manual retry inserts has run, or has the reason why it has not.
CREATE CONSTRAINT TRIGGER cancel_late_child AFTER INSERT ON :"schema".open_jobs DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.parent_id IS NOT NULL AND NEW.lease_epoch = 0 AND NEW.last_error IS NULL)
    EXECUTE FUNCTION :"schema".cancel_late_child();

-- Jobs have left ended_jobs. One that was retried may add children again.
CREATE FUNCTION :"schema".forget_cancelled_parents() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM :"schema".cancelled_parents AS c WHERE c.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$$;
CREATE TRIGGER parents_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".forget_cancelled_parents();

-- See cancel.sql.
CREATE FUNCTION :"schema".cancel_jobs(uuid[], text, timestamptz, boolean)
    RETURNS TABLE(id uuid, batch_id uuid, state text, notified bigint) LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH clock AS MATERIALIZED (
        -- An application's transaction may have begun long before its request.
        SELECT coalesce($3::timestamptz, now()) AS now, coalesce($3, statement_timestamp()) AS asked_at
    ), held AS MATERIALIZED (
        SELECT given.id, locked.state, locked.leased_by, locked.batch_id, locked.place, locked.compensates
        FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
            SELECT o.state, o.leased_by, o.batch_id, o.place, o.compensates IS TRUE AND NOT $4::boolean AS compensates
            FROM :"schema".open_jobs AS o WHERE o.id = given.id FOR UPDATE
        ) AS locked
    ), ended AS (
        DELETE FROM :"schema".open_jobs AS j USING held
        WHERE j.id BETWEEN held.id AND held.id AND held.state = 'queued' AND NOT held.compensates
        RETURNING j.*
    ), kept AS (
        INSERT INTO :"schema".ended_jobs (state, finished_at, run_after, tries, last_error, progress, progress_step, :carried_columns)
        SELECT 'cancelled', clock.now, coalesce(set_aside_due, run_after), tries, $2::text, progress, progress_step, :carried_columns
        FROM ended CROSS JOIN clock
    ), asked AS (
        UPDATE :"schema".open_jobs AS j
        SET cancel_asked_at = coalesce(j.cancel_asked_at, clock.asked_at),
            last_error = CASE WHEN j.cancel_asked_at IS NULL THEN $2 ELSE j.last_error END
        FROM held CROSS JOIN clock
        WHERE j.id BETWEEN held.id AND held.id AND held.state = 'leased' AND NOT held.compensates
        RETURNING j.leased_by
    ), requested AS (
        UPDATE :"schema".open_jobs AS j
        SET compensation_asked_at = clock.asked_at, compensation_epoch = j.lease_epoch, compensation_reason = $2,
            last_error = $2, run_after = least(j.run_after, clock.now)
        FROM held CROSS JOIN clock
        WHERE j.id BETWEEN held.id AND held.id AND held.compensates AND j.compensation_asked_at IS NULL
        RETURNING j.kind, j.state
    ), woken AS (
        SELECT :"schema".wake(array_agg(DISTINCT kind), $3) FROM requested WHERE state = 'queued' HAVING count(*) > 0
    ), notified AS (
        SELECT pg_notify(:'channel', '!' || leased_by) FROM (SELECT DISTINCT leased_by FROM asked) AS holder
        UNION ALL
        SELECT pg_notify(:'schema' || '_runners', CASE held.state WHEN 'queued' THEN 'ended:' ELSE 'cancel:' END || held.id)
        FROM held WHERE held.place <> 'worker'
    )
    SELECT held.id, held.batch_id,
           CASE WHEN held.state = 'queued' AND NOT held.compensates THEN 'cancelled' ELSE held.state END AS state,
           (SELECT count(*) FROM notified) + (SELECT count(*) FROM woken) AS notified
    FROM held;
END
$$;

-- See descendants.sql.
CREATE FUNCTION :"schema".descendants(uuid[], boolean) RETURNS TABLE(id uuid, is_open boolean)
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH RECURSIVE family(id, open) AS (
        SELECT given.id, false FROM unnest($1::uuid[]) AS given(id)
        UNION
        SELECT child.id, child.open
        FROM family CROSS JOIN LATERAL (
            SELECT o.id, o.created_at, true AS open FROM :"schema".open_jobs AS o WHERE o.parent_id = family.id
            UNION ALL
            SELECT e.id, e.created_at, false FROM :"schema".ended_jobs AS e WHERE e.parent_id = family.id
        ) AS child
        WHERE $2::boolean OR (child.created_at > (
            SELECT :"schema".compensating_since(parent.id) FROM :"schema".open_jobs AS parent
            WHERE parent.id = family.id AND parent.compensation_asked_at IS NOT NULL)) IS NOT TRUE
    )
    SELECT family.id, family.open AS is_open FROM family;
END
$$;
