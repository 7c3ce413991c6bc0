-- Ends sleeps early.
-- oldest program: 23

-- The wake-ups of transactions that are still open. Like a signal, each takes effect when its transaction commits, so
-- that the sender locks nothing that a worker needs until then.
CREATE UNLOGGED TABLE :"schema".pending_wakes (
    id     uuid NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    job_id uuid NOT NULL,
    names  text[],  -- the sleeps to end; an insert gives null for all
    at     timestamptz  -- replaces the clock in tests
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);

-- Keeps the names of the sleeps that are in progress, and skips a wake-up that has none.
CREATE FUNCTION :"schema".check_wake() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job_state text := (SELECT j.state FROM :"schema".jobs AS j WHERE j.id = NEW.job_id);
BEGIN
    IF job_state IS NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format('rota: there is no job %s', NEW.job_id);
    END IF;
    NEW.names := ARRAY(SELECT s.name FROM :"schema".steps AS s
                       WHERE s.job_id = NEW.job_id AND s.type = 'sleep' AND s.state = 'waiting' AND NOT s.abandoned
                         AND s.due_at > coalesce(NEW.at, clock_timestamp())
                         AND (NEW.names IS NULL OR s.name = ANY (NEW.names)));
    RETURN CASE WHEN job_state IN ('queued', 'leased') AND cardinality(NEW.names) > 0 THEN NEW END;
END
$$;
CREATE TRIGGER check_wake BEFORE INSERT ON :"schema".pending_wakes
FOR EACH ROW EXECUTE FUNCTION :"schema".check_wake();

-- Makes sleeps due as their wake-up commits, and also their job if it is suspended at one of them.
-- suspend_at writes the same rows, so one of the two sees the other, or a REPEATABLE READ transaction fails.
CREATE FUNCTION :"schema".deliver_wake() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    clock     timestamptz := coalesce(NEW.at, clock_timestamp());
    suspended bigint;
BEGIN
    DELETE FROM :"schema".pending_wakes AS p WHERE p.id = NEW.id;
    WITH due AS (
        UPDATE :"schema".steps AS s SET due_at = least(s.due_at, clock)
        WHERE s.job_id = NEW.job_id AND s.name = ANY (NEW.names) AND s.type = 'sleep' AND s.state = 'waiting'
        RETURNING s.suspended_epoch
    )
    SELECT max(due.suspended_epoch) INTO suspended FROM due;
    -- This needs a statement of its own, because the one above may have waited for the suspension of the job.
    PERFORM :"schema".wake_suspended(NEW.job_id, suspended, clock);
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER deliver_wake AFTER INSERT ON :"schema".pending_wakes DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION :"schema".deliver_wake();

-- Ends a sleep of a job, or with a null name all of them, in the caller's transaction. Returns whether one was in
-- progress, or null if there is no such job: an error would abort the transaction.
CREATE FUNCTION :"schema".end_sleeps(of_job uuid, of_name text, at timestamptz)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO :"schema".pending_wakes (job_id, names, at)
    VALUES (of_job, CASE WHEN of_name IS NOT NULL THEN ARRAY[of_name] END, at);
    RETURN FOUND;
EXCEPTION WHEN no_data_found THEN
    RETURN NULL;
END
$$;

-- A role that may send signals may also end sleeps.
DO $$
DECLARE
    role text;
BEGIN
    FOR role IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'pending_signals'
          AND a.privilege_type = 'INSERT' AND a.grantee <> c.relowner
    LOOP
        EXECUTE 'GRANT INSERT ON :"schema".pending_wakes TO ' || role;
    END LOOP;
END $$;
