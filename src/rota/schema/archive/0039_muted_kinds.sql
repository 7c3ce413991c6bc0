-- Lets a worker that polls for a frequent kind turn its notifications off.
-- oldest program: 23

ALTER TABLE :"schema".waiting
    ADD COLUMN muted text[],  -- the kinds that this worker polls for, so that an enqueue notifies no worker
    ADD COLUMN muted_until timestamptz;

-- Notifies the workers that wait for one of these kinds, except for the kinds that a worker has muted. A transaction
-- that skips a notification shares an advisory lock, and that worker polls until the lock is free (needs_polling.sql).
CREATE OR REPLACE FUNCTION :"schema".wake(kinds text[], at timestamptz DEFAULT NULL) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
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
        PERFORM pg_notify(:'channel', kind) FROM (SELECT DISTINCT unnest(wake.kinds) AS kind) AS woken;
    END IF;
END
$function$;
