-- The schema supports the workers of this release and of the previous one. See docs/adr/0022-rolling-upgrades.md.

-- Leaves every job out of a worker's claim that does not state a supported program in the setting rota.program. A process
-- checks the schema only when it starts, so this stops an older worker that was suspended or cut off during the upgrade.
CREATE FUNCTION :"schema".check_claim() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF OLD.state = 'queued' AND NEW.state = 'leased' AND OLD.place = 'worker' THEN
        RETURN NULL;
    END IF;
    RETURN NEW;
END
$$;
-- Every program that states its number passes both bounds. A change of the condition makes the upgrade lock open_jobs.
CREATE TRIGGER check_claim BEFORE UPDATE OF lease_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(current_setting('rota.program', true), '') COLLATE "C"
          < CASE WHEN OLD.needs IS NULL THEN '0050' ELSE '0068' END)
    EXECUTE FUNCTION :"schema".check_claim();

-- Returns no rows, because every worker can run every job. Release 0.4.0 calls it, and the grants in its manual name it.
CREATE FUNCTION :"schema".unmet_needs(ids uuid[])
    RETURNS TABLE (kind text, feature text, program integer, too_old text[], is_served boolean, set_aside_due timestamptz)
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN END $$;

-- Release 0.4.0 ends a requeued job as done at once if this is true, so no job or batch may be waiting for it.
CREATE FUNCTION :"schema".duplicate_takes_over(job_id uuid, was_seen boolean) RETURNS boolean
    LANGUAGE sql SET enable_seqscan = off AS $$
    SELECT continuing <> o.id AND o.batch_id IS NULL AND o.awaited IS NOT TRUE
    FROM :"schema".open_jobs AS o CROSS JOIN :"schema".continuing_job(job_id, was_seen, false) AS continuing
    WHERE o.id = job_id AND continuing IS NOT NULL
$$;

-- Release 0.4.0 stores values without notes.
CREATE FUNCTION :"schema".try_signal(job_id uuid, name text, value text, at timestamptz,
                                     OUT stored boolean, OUT job_exists boolean, OUT refusal text)
    LANGUAGE sql AS $$ SELECT * FROM :"schema".offer_signal(job_id, name, value, NULL, at) $$;
CREATE FUNCTION :"schema".try_send(job_id uuid, name text, value text, key text, at timestamptz,
                                   OUT stored boolean, OUT job_exists boolean, OUT refusal text)
    LANGUAGE sql AS $$ SELECT * FROM :"schema".offer_message(job_id, name, value, NULL, key, at) $$;
CREATE FUNCTION :"schema".defer_success(of_job uuid, of_epoch bigint, held_by text, result jsonb, jobs :"schema".new_job[],
                                        payloads jsonb[]) RETURNS TABLE (batch_id uuid)
    LANGUAGE sql AS $$ SELECT :"schema".add_pending_success(of_job, of_epoch, held_by, result, NULL, jobs, payloads) $$;

-- Programs before 0.7.0 leave it to the trigger steps_follow to prepare the steps of a job that they retry. The next two
-- functions are the rule of those releases. queue/history/retry_steps.py has the current one, with its reasons.
CREATE FUNCTION :"schema".continue_steps(of_job uuid, job_error text, due timestamptz)
RETURNS void LANGUAGE plpgsql AS $function$
DECLARE
    failed_step text := :"schema".older_failed_step(of_job, job_error);
    since       bigint;
BEGIN
    WITH reopened AS (
        UPDATE :"schema".steps AS s SET state = 'waiting', result = NULL, tries = 0, ended_at = NULL, due_at = due
        WHERE s.job_id = of_job AND s.type = 'step' AND NOT s.abandoned
          AND (s.state = 'waiting' OR s.state = 'failed' AND (
              s.name = failed_step
              OR s.result IS NULL AND
                 NOT EXISTS (SELECT FROM :"schema".steps AS later
                             WHERE later.job_id = of_job AND later.number > s.number
                               AND later.started_at >= s.ended_at AND NOT later.abandoned)))
        RETURNING s.turn
    )
    SELECT least(min(reopened.turn), (SELECT max(s.after_turn) FROM :"schema".steps AS s WHERE s.job_id = of_job))
    INTO since FROM reopened;
    DELETE FROM :"schema".steps AS s
    WHERE s.job_id = of_job AND s.abandoned AND s.turn > since AND (s.state <> 'done' OR s.type = 'join');
    UPDATE :"schema".steps AS s SET abandoned = false, turn = NULL
    WHERE s.job_id = of_job AND s.abandoned AND s.turn > since;
END
$function$;
CREATE FUNCTION :"schema".reopen_last_joins(of_job uuid) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    PERFORM :"schema".reopen_join(of_job, s.name) FROM :"schema".steps AS s
    WHERE s.job_id = of_job AND s.state = 'done'
      AND s.name = ANY (ARRAY(SELECT d.step FROM :"schema".dependencies AS d WHERE d.job_id = of_job AND d.final))
      AND NOT EXISTS (SELECT FROM :"schema".steps AS later
                      WHERE later.job_id = of_job AND later.number > s.number AND later.started_at >= s.ended_at);
END
$function$;

-- The rest serves the calls that are under way during the upgrade from 0.4.0, and so have that release's bodies. The next
-- release can drop it.
CREATE FUNCTION :"schema".store_signal(of_job uuid, of_name text, value text, clock timestamptz) RETURNS boolean
    LANGUAGE sql AS $$ SELECT :"schema".put_signal(of_job, of_name, value, NULL, clock) $$;
CREATE FUNCTION :"schema".live_programs(kind text, queue text) RETURNS TABLE (holder text, program integer)
    LANGUAGE sql STABLE AS $$
    SELECT s.holder, s.program FROM :"schema".servers AS s
    WHERE s.seen_at >= now() - interval '60 seconds' AND NOT s.draining AND :claims_from(s, kind, queue)
$$;
CREATE FUNCTION :"schema".program_for(feature text) RETURNS integer LANGUAGE sql IMMUTABLE AS $$ SELECT 0 $$;
CREATE FUNCTION :"schema".job_needs(job :"schema".open_jobs) RETURNS text LANGUAGE sql STABLE AS $$ SELECT NULL $$;
CREATE FUNCTION :"schema".line_needs(job :"schema".open_jobs) RETURNS text LANGUAGE sql STABLE AS $$ SELECT NULL $$;
CREATE FUNCTION :"schema".jobs_set_aside(of_kind text) RETURNS SETOF :"schema".open_jobs
    LANGUAGE plpgsql STABLE AS $$ BEGIN END $$;

-- due_priorities with all future jobs, for the claims and polls of releases up to 0.6.0.
CREATE FUNCTION :"schema".priority_levels(
    of_kind text, lowest bigint, cursors integer[], first integer, last integer, by_tenant boolean DEFAULT false,
    of_tenant text DEFAULT NULL
) RETURNS TABLE (priority integer, mark integer) LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".due_priorities(of_kind, lowest, 'infinity', cursors, first, last, by_tenant, of_tenant)
$$;
