-- Notes on step results that JSON has changed, and the sleeps that stand for asyncio timeouts.
-- oldest program: 23

ALTER TABLE :"schema".steps
    ADD COLUMN result_notes text;  -- a JSON object: for each path in the result, what its text cannot show

-- Keeps the names of the sleeps that are in progress, and skips a wake-up that has none. The sleep for an asyncio
-- timeout ends only if it is named.
CREATE OR REPLACE FUNCTION :"schema".check_wake()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    job_state text := (SELECT j.state FROM :"schema".jobs AS j WHERE j.id = NEW.job_id);
BEGIN
    IF job_state IS NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format('rota: there is no job %s', NEW.job_id);
    END IF;
    NEW.names := ARRAY(SELECT s.name FROM :"schema".steps AS s
                       WHERE s.job_id = NEW.job_id AND s.type = 'sleep' AND s.state = 'waiting' AND NOT s.abandoned
                         AND s.due_at > coalesce(NEW.at, clock_timestamp())
                         AND coalesce(s.name = ANY (NEW.names), s.name !~ ' [(]asyncio timeout( [0-9]+)?[)]$'));
    RETURN CASE WHEN job_state IN ('queued', 'leased') AND cardinality(NEW.names) > 0 THEN NEW END;
END
$$;
