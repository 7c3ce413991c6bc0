-- A lookup of a job's dependencies cannot use the index of dependents.
-- oldest program: 23

-- Finds the dependents of a job. The second column is an expression so that a condition on job_id does not match it.
-- If the statistics count no rows, the planner rates a scan of this whole index like a lookup in the primary key.
CREATE INDEX dependencies_dependents ON :"schema".dependencies (awaited_id, uuid_send(job_id));
DROP INDEX :"schema".dependencies_awaited;

-- Completes a new row with the kind of the awaited job, and its outcome if it has ended. For a job that has been
-- deleted, another row of the same dependent may still have them, or the new row itself.
CREATE OR REPLACE FUNCTION :"schema".fill_dependency() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    awaited record;
BEGIN
    SELECT j.kind, CASE WHEN j.finished_at IS NOT NULL THEN j.state END AS state, j.last_error AS error, j.result,
           j.tenant IS NOT NULL AND j.tenant IS DISTINCT FROM
               (SELECT o.tenant FROM :"schema".open_jobs AS o WHERE o.id = NEW.job_id) AS other_tenant
    INTO awaited FROM :"schema".jobs AS j WHERE j.id = NEW.awaited_id;
    IF NOT FOUND THEN
        SELECT d.kind, d.state, d.error, d.result, d.other_tenant INTO awaited FROM :"schema".dependencies AS d
        WHERE d.awaited_id = NEW.awaited_id AND uuid_send(d.job_id) = uuid_send(NEW.job_id) AND d.type <> 'after'
        ORDER BY d.final LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        -- The forever key of a deleted job can give a spawn its id. Only a join of that job is an error.
        IF NEW.type = 'spawn' THEN
            RETURN NULL;
        ELSIF NEW.state IS NOT NULL THEN
            RETURN NEW;
        END IF;
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: there is no job %s', NEW.awaited_id);
    END IF;
    NEW.kind := awaited.kind;
    NEW.other_tenant := awaited.other_tenant;
    NEW.state := awaited.state;
    NEW.error := CASE WHEN awaited.state <> 'done' THEN awaited.error END;
    NEW.result := CASE WHEN NEW.type <> 'after' THEN awaited.result END;
    RETURN NEW;
END
$function$;
