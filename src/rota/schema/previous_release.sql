-- The schema supports the programs of this release and of the previous one. See docs/adr/0022-rolling-upgrades.md.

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
-- The bound is the previous release's fragment `program`. A change of the condition makes the upgrade lock open_jobs.
CREATE TRIGGER check_claim BEFORE UPDATE OF lease_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(current_setting('rota.program', true), '') COLLATE "C" < '0080')
    EXECUTE FUNCTION :"schema".check_claim();

-- ## To be dropped by the next release
-- Only release 0.7.0 uses the functions below: in its statements, or in the calls of its routines that are under way
-- during the upgrade. The same goes for these parts of the tables:
--   open_jobs.needs, ended_jobs.needs   Its check_claim reads the first, and its routines copy whole rows.
--   open_jobs.set_aside_for             Likewise part of those rows. Django's fixtures can contain all three columns.
--   servers.settings_digest             Its workers write it.
--   gateways.lists_runners              Its gateways write it.
--   the rows of bulk_actions            Its consoles add them. Move them to all_bulk_actions, and keep the empty table.

-- Its put_pass.sql sets the deadline of a run that it has just added.
CREATE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o SET expires_at = (conditions ->> 'expires_at')::timestamptz WHERE o.id = job_id;
END
$$;

-- Its set_schedule calls this.
CREATE FUNCTION :"schema".store_schedule(given :"schema".schedules, payload jsonb, at timestamptz)
    RETURNS :"schema".schedules LANGUAGE sql AS $$ SELECT * FROM :"schema".put_schedule(given, payload, at, false) $$;

-- Its follow_deleted_jobs names these two, but calls them only for the retries of still older programs.
CREATE FUNCTION :"schema".continue_steps(of_job uuid, job_error text, due timestamptz)
    RETURNS void LANGUAGE plpgsql AS $$ BEGIN END $$;
CREATE FUNCTION :"schema".reopen_last_joins(of_job uuid) RETURNS void LANGUAGE plpgsql AS $$ BEGIN END $$;

-- Its statements for a manual retry call the next two, and its loaddata calls the second.
-- The step of `of_job` whose StepFailed the error quotes. That message has the name as a Python literal, with each run
-- of whitespace reduced to one space.
CREATE FUNCTION :"schema".older_failed_step(of_job uuid, error text) RETURNS text LANGUAGE plpgsql STABLE AS $function$
DECLARE
    escapes constant text := $$(\\[nrt]|[\\\s'])+$$;
    named   constant text := regexp_replace(substring(error, $$[Ss]tep ["'](.*?)["'] failed$$), escapes, ' ', 'g');
BEGIN
    RETURN (SELECT s.name FROM :"schema".steps AS s
            WHERE named IS NOT NULL AND s.job_id = of_job AND regexp_replace(s.name, escapes, ' ', 'g') = named
            ORDER BY s.state = 'failed' DESC, s.number LIMIT 1);
END
$function$;

-- Why a run or a try ended with this error: an EndReason, or `dependency` for a job that Rota has cancelled.
CREATE FUNCTION :"schema".older_end_reason(error text) RETURNS text LANGUAGE sql IMMUTABLE AS $function$
    SELECT CASE WHEN error LIKE 'No runner%took this%' THEN 'no_runner'
                WHEN starts_with(error, 'It was to run after ') THEN 'dependency'
                WHEN error ~ $$^Step ["']$$ THEN 'step_failed'
                ELSE 'other' END
$function$;
