-- Cancels the children that are added after their parent was cancelled with its children.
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
