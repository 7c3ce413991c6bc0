-- Lets a run that has finished a step reset its job's count of tries and crashes (see rota.queue.crashes), and finds
-- the steps whose changes were rolled back with a transaction of the handler (see rota.steps.io.transactions).
-- oldest program: 23

ALTER TABLE :"schema".steps
    ADD COLUMN xact_id xid8;  -- the handler's transaction in which the step wrote, until it is known to have ended

-- Returns the id of a transaction that is written as SERVER/ID, or null if it belongs to another server. SERVER is the
-- time at which the server started, in Unix seconds.
CREATE FUNCTION :"schema".local_xact_id(xact text)
RETURNS xid8 LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN CASE WHEN split_part(xact, '/', 1) = extract(epoch FROM pg_postmaster_start_time())::text
                THEN split_part(xact, '/', 2)::xid8 END;
END
$$;

-- Returns 'committed', 'aborted' or 'in progress'. A transaction that the server does not know, because it is too old
-- or the database was restored elsewhere, counts as committed.
CREATE FUNCTION :"schema".xact_status(xact_id xid8)
RETURNS text LANGUAGE plpgsql STRICT AS $$
BEGIN
    RETURN coalesce(pg_xact_status(xact_id), 'committed');
EXCEPTION WHEN invalid_parameter_value THEN
    RETURN 'committed';
END
$$;

-- Whether a job has steps, so that its next run is a replay.
CREATE FUNCTION :"schema".has_steps(of_job uuid)
RETURNS boolean LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.number IS NOT NULL);
END
$$;

-- Whether a run has ended a step, or was the first to reach a call that waits.
CREATE FUNCTION :"schema".has_progressed(of_job uuid, of_epoch bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".steps AS s
                   WHERE s.job_id = of_job AND s.epoch = of_epoch AND (s.state <> 'waiting' OR s.type <> 'step')
                     AND (s.xact_id IS NULL OR :"schema".xact_status(s.xact_id) = 'committed'));
END
$$;
