-- A job's error does not name a job of another tenant that it waited for.
-- oldest program: 23

-- Whether the awaited job has a tenant, and the dependent has another or none. Some users who see the dependent may
-- then not see the awaited job. Like the outcome, this outlives the retention of the awaited job.
ALTER TABLE :"schema".dependencies ADD COLUMN other_tenant boolean NOT NULL DEFAULT false;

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
        WHERE d.awaited_id = NEW.awaited_id AND d.job_id = NEW.job_id AND d.type <> 'after' ORDER BY d.final LIMIT 1;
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

-- Reopens the joins of a retried job that returned a failure, unless another step has begun since. That failure is
-- probably why the job failed, and the failed jobs may have been retried.
CREATE OR REPLACE FUNCTION :"schema".reopen_last_joins(of_job uuid) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    of_name text;
BEGIN
    FOR of_name IN
        UPDATE :"schema".steps AS s SET state = 'waiting', ended_at = NULL, due_at = NULL
        WHERE s.job_id = of_job AND s.state = 'done'
          AND s.name = ANY (ARRAY(SELECT d.step FROM :"schema".dependencies AS d WHERE d.job_id = of_job AND d.final))
          AND NOT EXISTS (SELECT FROM :"schema".steps AS later
                          WHERE later.job_id = of_job AND later.number > s.number AND later.started_at >= s.ended_at)
        RETURNING s.name
    LOOP
        WITH outdated AS (
            DELETE FROM :"schema".dependencies AS d WHERE d.job_id = of_job AND d.step = of_name AND d.final
            RETURNING d.*
        )
        INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, step, kind, state, error, other_tenant)
        SELECT job_id, awaited_id, position, type, step, kind, state, error, other_tenant FROM outdated;
    END LOOP;
END
$function$;

-- Cancels those of these jobs whose `after` has a job that did not succeed, and lets those start that wait for none.
-- The row of the job serializes the transactions that end the last jobs of its `after`.
CREATE OR REPLACE FUNCTION :"schema".start_or_cancel_dependents(ids uuid[], clock timestamptz, at timestamptz) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    held  uuid[];
    kinds text[];
BEGIN
    held := ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (ids) AND o.own_run_after IS NOT NULL
                  ORDER BY o.id FOR NO KEY UPDATE);
    IF held = '{}' THEN
        RETURN;
    END IF;
    WITH failed AS MATERIALIZED (
        SELECT given.id, format('It was to run after %s, which ended as %s',
                                CASE WHEN d.other_tenant THEN 'a job of another tenant'
                                     ELSE format('job %s (%s)', d.awaited_id, d.kind) END, d.state) AS reason
        FROM unnest(held) AS given(id) CROSS JOIN LATERAL (
            SELECT d.awaited_id, d.kind, d.state, d.other_tenant FROM :"schema".dependencies AS d
            WHERE d.job_id = given.id AND d.cancels AND d.state <> 'done' ORDER BY d.position LIMIT 1
        ) AS d
    ), ended AS (
        DELETE FROM :"schema".open_jobs AS o USING failed WHERE o.id BETWEEN failed.id AND failed.id
        RETURNING o.*, failed.reason
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (id, run_after, created_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place,
             tenant, dedupe_key, dedupe_scope, last_error, trace, payload, parent_id, batch_id, timeout_s)
        SELECT id, own_run_after, created_at, coalesce(at, greatest(now(), created_at)), lease_epoch, priority, tries,
               max_tries, kind, 'cancelled', place, tenant, dedupe_key, dedupe_scope, reason, trace, payload, parent_id,
               batch_id, timeout_s
        FROM ended
    ), started AS (
        UPDATE :"schema".open_jobs AS o SET run_after = greatest(o.own_run_after, clock), own_run_after = NULL
        WHERE o.id = ANY (ARRAY(
            SELECT ready.id FROM (SELECT unnest(held) EXCEPT SELECT failed.id FROM failed) AS ready(id)
            WHERE NOT :"schema".has_open_dependency(ready.id, '')))
        RETURNING o.kind, o.run_after
    )
    SELECT array_agg(DISTINCT started.kind) INTO kinds FROM started WHERE started.run_after <= clock;
    IF kinds IS NOT NULL THEN
        PERFORM :"schema".wake(kinds, clock);
    END IF;
END
$function$;
