-- A transaction can turn its notifications off, because PostgreSQL cannot prepare one that has sent any.
-- oldest program: 23

-- False if the setting "rota.notify" is off. Workers then find the transaction's work by polling.
CREATE FUNCTION :"schema".may_notify() RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN lower(coalesce(current_setting('rota.notify', true), '')) NOT IN ('off', 'false', 'no', '0');
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".may_notify TO PUBLIC;

-- Notifies the workers that wait for one of these kinds, except for the kinds that a worker has muted. A transaction
-- that skips a notification shares an advisory lock, and that worker polls until the lock is free (needs_polling.sql).
CREATE OR REPLACE FUNCTION :"schema".wake(kinds text[], at timestamptz DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    skipped text[];
BEGIN
    -- The wall clock, because the transaction and its snapshot may be older than the end of the muting.
    FOR skipped IN
        SELECT w.muted FROM :"schema".waiting AS w WHERE w.muted && wake.kinds AND w.muted_until > clock_timestamp()
    LOOP
        EXIT WHEN NOT pg_try_advisory_xact_lock_shared(hashtextextended(:'schema' || ' muted', 0));
        IF kinds <@ skipped THEN
            RETURN;
        END IF;
        kinds := ARRAY(SELECT unnest(kinds) EXCEPT SELECT unnest(skipped));
    END LOOP;
    IF EXISTS (SELECT FROM :"schema".waiting AS w WHERE w.until > coalesce(at, now()) AND w.kinds && wake.kinds) THEN
        PERFORM pg_notify(:'channel', kind) FROM (SELECT DISTINCT unnest(wake.kinds) AS kind) AS woken
        WHERE :"schema".may_notify();
    END IF;
END
$$;

-- Notifies the workers of jobs that name a queue, because a worker that has muted a kind polls only its own queues.
CREATE OR REPLACE FUNCTION :"schema".wake_queues(kinds text[])
    RETURNS void LANGUAGE plpgsql STRICT
AS $$
BEGIN
    PERFORM pg_notify(:'channel', kind) FROM :"schema".waiting AS w CROSS JOIN unnest(w.muted) AS kind
    WHERE kind = ANY (wake_queues.kinds) AND w.muted_until > clock_timestamp() AND :"schema".may_notify();
END
$$;

-- Notifies the workers of a signal, message, wake-up or ended join for which a run waits in memory. watch_steps.sql
-- writes the same row, so one of the two sees the other.
CREATE OR REPLACE FUNCTION :"schema".announce_step()
    RETURNS trigger LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM pg_notify(:'channel', '?' || NEW.job_id) WHERE :"schema".may_notify();
    RETURN NULL;
END
$$;
