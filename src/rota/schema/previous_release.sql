-- The schema supports the programs of this release and of the previous one. See docs/adr/0022-rolling-upgrades.md.

-- Leaves every job out of a worker's claim that does not state a supported program in the setting rota.program. A process
-- checks the schema only when it starts, so this stops an older worker that was suspended or cut off during the upgrade.
CREATE FUNCTION :"schema".check_claim() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF OLD.state = 'queued' AND NEW.state = 'leased' AND OLD.place = 'worker' THEN
        -- The claim's own snapshot may lack a step or a signal that was stored just before it locked the job.
        IF current_setting('rota.program', true) IS DISTINCT FROM '0080' OR :"schema".is_left_to_new_worker(OLD) THEN
            RETURN NULL;
        END IF;
    END IF;
    RETURN NEW;
END
$$;
-- The bounds are the fragment `program` of the previous release, and of this one.
-- A change of the condition makes the upgrade lock open_jobs.
CREATE TRIGGER check_claim BEFORE UPDATE OF lease_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(current_setting('rota.program', true), '') COLLATE "C"
          < CASE WHEN OLD.lease_epoch = 0 THEN '0080' ELSE '0098' END)
    EXECUTE FUNCTION :"schema".check_claim();

-- ## To be dropped by the next release
-- Only release 0.7.0 uses the functions below: in its statements, or in the calls of its routines that are under way
-- during the upgrade. The same goes for these parts of the tables:
--   open_jobs.needs, ended_jobs.needs   Its check_claim reads the first, and its routines copy whole rows.
--   open_jobs.set_aside_for             Likewise part of those rows. Django's fixtures can contain all three columns.
--   servers.settings_digest             Its workers write it.
--   celery_bindings.old_broker          Its senders write and read it.
--   gateways.lists_runners              Its gateways write it.
--   the rows of retention               Its workers write them, and previous_periods.sql reads them.
--   the rows of bulk_actions            Its consoles add them. Move them to all_bulk_actions, and keep the empty table.

-- Its workers delete jobs by their own settings. This refuses that while a program has stored a longer period.
CREATE FUNCTION :"schema".check_retention() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    kept text;
BEGIN
    SELECT e.kind INTO kept
    FROM (SELECT d.kind, d.state, max(d.finished_at) AS finished_at FROM deleted AS d GROUP BY 1, 2) AS e
    JOIN :"schema".retention_periods AS p
      ON p.kind = coalesce((SELECT own.kind FROM :"schema".retention_periods AS own WHERE own.kind = e.kind LIMIT 1), '')
    WHERE (p.setting = 'keep_days' OR p.setting = 'keep_failed_days' AND e.state = 'failed') AND p.origin <> 'default'
      AND e.finished_at > now() - make_interval(secs => p.keep_s)
    LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'rota: the database keeps the jobs of % longer than this worker would. Upgrade the worker', kept;
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER check_retention AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT
    WHEN (current_setting('rota.job_rows_max', true) <> ''
          AND coalesce(current_setting('rota.program', true), '') COLLATE "C" < '0098')
    EXECUTE FUNCTION :"schema".check_retention();

-- Its workers remove a pass of any program, ten minutes after one has marked it as missing. This leaves the mark to the
-- workers of the pass's own app.
CREATE FUNCTION :"schema".keep_pass() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN NULL;
END
$$;
CREATE TRIGGER keep_pass BEFORE UPDATE OF missing_since ON :"schema".passes FOR EACH ROW
    WHEN (OLD.app IS NOT NULL AND OLD.missing_since IS NULL AND NEW.missing_since IS NOT NULL
          AND coalesce(current_setting('rota.program', true), '') COLLATE "C" < '0098')
    EXECUTE FUNCTION :"schema".keep_pass();

-- Its put_pass.sql sets the deadline of a run that it has just added.
CREATE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o SET expires_at = (conditions ->> 'expires_at')::timestamptz WHERE o.id = job_id;
END
$$;

-- Its add_jobs calls this, and `passed` is null.
CREATE FUNCTION :"schema".hold_job(job_id uuid, after uuid[], if_failed text, passed uuid) RETURNS void
    LANGUAGE sql AS $$
    SELECT :"schema".hold_after(array_fill(1, ARRAY[cardinality(after)]), after, ARRAY[if_failed], ARRAY[job_id], '{t}')
$$;

-- Its insert_despite_snapshot calls this.
CREATE FUNCTION :"schema".is_still_running(of_job uuid) RETURNS boolean
    LANGUAGE sql AS $$ SELECT :"schema".is_in_same_state(of_job) $$;
GRANT EXECUTE ON FUNCTION :"schema".is_still_running TO PUBLIC;

-- Its deliver_signal and hand_over call this.
CREATE FUNCTION :"schema".put_signal(of_job uuid, of_name text, value text, notes text, clock timestamptz)
    RETURNS boolean LANGUAGE sql AS $$ SELECT :"schema".put_signal(of_job, of_name, value, notes, clock, clock) $$;

-- Its claim_chosen.sql and the next function call this.
CREATE FUNCTION :"schema".claim_within_limits(kind text, free integer, lease_s double precision, kind_tries integer,
    lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer,
    rate_s double precision, holder text, at timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[]) RETURNS SETOF :"schema".open_jobs
    LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT * FROM :"schema".claim_limited_jobs(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests, NULL);
END
$$;

-- Its claims call this. While queues take turns, its workers remember the last tenant only for each queue.
CREATE FUNCTION :"schema".claim_turns_within_limits(kind text, free integer, lease_s double precision, kind_tries integer,
    lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer,
    rate_s double precision, holder text, at timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], turns jsonb)
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    sample CONSTANT integer := 100;  -- the jobs that are read to see whether a queue has only one tenant
    priority integer := cursor_priorities[1];
    clock    timestamptz := coalesce(at, now());
    step     jsonb;                  -- the turns that are claimed together
    first    record;                 -- their first jobs
    leased   integer;
BEGIN
    IF turns IS NOT NULL AND priority >= lowest THEN
        -- The lock of claim_within_limits. While this claim waits for it, others may take the first jobs.
        IF coalesce(fleet_limit, tenant_limit, rate_jobs) IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
        END IF;
        -- A job of a higher priority comes before any turn.
        IF priority < 2147483647 AND :"schema".lock_in_order(
            kind, 1, false, :"schema".paused_tenants(clock), NULL, priority + 1, clock, NULL, NULL, NULL, NULL, queues, guests
        ) IS NOT NULL THEN
            turns := '[]';
        END IF;
        FOR step IN SELECT turns WHERE NOT by_turns
                    UNION ALL
                    SELECT jsonb_build_array(turn) FROM jsonb_array_elements(turns) AS turn WHERE by_turns
        LOOP
            SELECT array_agg(job.id) AS ids, min(job.run_after) AS run_after,
                   by_turns AND (count(*) = sample OR min(coalesce(job.tenant, '')) <> max(job.tenant)) AS has_tenants
            INTO first
            FROM :"schema".jobs_in_turn(kind, priority, step, CASE WHEN by_turns THEN sample ELSE free END,
                                        clock, queues, guests) AS job;
            CONTINUE WHEN first.ids IS NULL;
            IF first.has_tenants THEN
                -- The tenants take turns within this queue. As a guest, the kind has only the jobs that name it.
                RETURN QUERY SELECT * FROM :"schema".claim_within_limits(
                    kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, true, step -> 0 ->> 'last_tenant',
                    rate_jobs, rate_s, holder, at, '{""}', ARRAY[priority], ARRAY[first.run_after], NULL,
                    ARRAY(SELECT name FROM jsonb_extract_path_text(step, '0', 'queue') AS name
                          WHERE queues IS NULL OR name = ANY (queues)),
                    CASE WHEN step -> 0 -> 'is_default' = 'true' THEN guests ELSE ARRAY[kind] END);
            ELSE
                RETURN QUERY SELECT * FROM :"schema".claim_within_limits(
                    kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, NULL, NULL,
                    rate_jobs, rate_s, holder, at, NULL, NULL, NULL, first.ids, queues, guests);
            END IF;
            GET DIAGNOSTICS leased = ROW_COUNT;
            free := free - leased;
            -- Without turns of tenants, a job that was left shows that a limit is full.
            IF free = 0 OR (NOT by_turns AND leased < cardinality(first.ids)) THEN
                RETURN;
            END IF;
        END LOOP;
    END IF;
    RETURN QUERY SELECT * FROM :"schema".claim_within_limits(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
END
$$;

-- Its claim_within_limits calls this.
CREATE FUNCTION :"schema".lock_of_tenants(of_kind text, most bigint, tenants text[], share bigint, allowed bigint,
    running jsonb, paused text[], lowest integer, clock timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], OUT ids uuid[], OUT more text[])
    RETURNS record LANGUAGE sql AS $$
    SELECT * FROM :"schema".lock_for_tenants(of_kind, most, tenants, share, allowed, running, paused, lowest, clock,
                                             cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests, NULL)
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

-- ## New values, also to be dropped by the next release
-- Release 0.7.0 ignores the notes that it does not know, and would give a task a string for a Decimal. So its workers
-- do not claim a job that has such a value, and suspend a job that gets one while it runs.

-- Whether notes have the attribute is_new of queue/payloads/note.py. jsonb writes a space after the colon.
CREATE FUNCTION :"schema".is_new_value(notes text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT (notes ~ '"is_new": ?true') IS TRUE
$$;

-- Whether a join raises an error that release 0.7.0 would return in its list. That counts as a new value.
CREATE FUNCTION :"schema".join_raises(step :"schema".steps) RETURNS boolean
    LANGUAGE plpgsql STABLE PARALLEL SAFE SET enable_seqscan = off AS $$
BEGIN
    RETURN step.raises AND EXISTS (SELECT FROM :"schema".dependencies AS d
                                   WHERE d.job_id = step.job_id AND d.step = step.name AND d.state <> 'done');
END
$$;

-- Whether a job has a new value: as its payload, its metadata, a step, a signal, a message, or the result of a job that
-- it joins or of the batch that it follows (see followed_batch.sql). The low cost keeps the plans of claims as they are.
CREATE FUNCTION :"schema".has_new_value(of_job uuid, created timestamptz, job_notes text, trace text) RETURNS boolean
    LANGUAGE plpgsql STABLE PARALLEL SAFE COST 1 SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF :"schema".is_new_value(job_notes) OR :"schema".is_new_value(substring(trace, '"[$]notes":.*')) THEN
        RETURN true;
    END IF;
    IF EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.raises AND :"schema".join_raises(s)) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM (
            SELECT s.result_notes FROM :"schema".steps AS s WHERE s.job_id = of_job
            UNION ALL
            SELECT m.notes FROM :"schema".messages AS m WHERE m.job_id = of_job
            UNION ALL
            SELECT d.result_notes FROM :"schema".dependencies AS d WHERE d.job_id = of_job AND d.type = 'join'
            UNION ALL
            SELECT e.result_notes FROM :"schema".ended_jobs AS e
            WHERE e.batch_id = (SELECT b.id FROM :"schema".batches AS b WHERE b.ended_at = created AND b.then_id = of_job)
        ) AS stored(notes) WHERE :"schema".is_new_value(stored.notes));
END
$$;

-- Whether the claim under way is one of 0.7.0, and must leave this job. It is inlined into is_claimable.
CREATE FUNCTION :"schema".is_left_to_new_worker(job :"schema".open_jobs) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE AS $$
    SELECT current_setting('rota.program', true) IS NOT DISTINCT FROM '0080'
       AND :"schema".has_new_value(job.id, job.created_at, coalesce(job.received_notes, job.payload_notes), job.trace)
$$;

-- Its statements call this instead of is_claimable. Its poll states no program, and must not find such a job due either.
CREATE FUNCTION :"schema".may_claim(job :"schema".open_jobs, at timestamptz, queues text[], guests text[], paused text[])
    RETURNS boolean LANGUAGE sql STABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN :"schema".is_claimable(job, at, queues, guests, paused) IS NOT TRUE THEN false
                WHEN current_setting('rota.program', true) = '0080' THEN true
                ELSE NOT :"schema".has_new_value(job.id, job.created_at, coalesce(job.received_notes, job.payload_notes),
                                                 job.trace) END
$$;

-- Its refill.sql leaves it to this function to state the program.
CREATE FUNCTION :"schema".refill(queues text[], guests text[], kinds text[], groups integer[], leases_s double precision[],
    kind_tries integer[], once boolean[], requested text[], most integer[], lowest integer[], places integer, holder text,
    number bigint, arrived integer)
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT * FROM :"schema".refill_slots(queues, guests, kinds, groups, leases_s, kind_tries, once, requested,
                                                      most, lowest, places, holder, number, arrived, '0080');
END
$$;

-- Its statements for a wait, a receive and a join call this instead of add_turns. A step with a new value is stored as
-- done, and returned as waiting. The worker suspends the job, which uses no try, and suspend_at makes it due at once.
-- A run that has other work stays in memory instead, and would never get the value. So if it has already waited for this
-- step, it loses its lease. When that expires, the sweep counts neither a try nor a crash, as after mark_shutdown.sql.
CREATE FUNCTION :"schema".order_step(step :"schema".steps, of_turn bigint, of_after_turn bigint)
    RETURNS :"schema".steps LANGUAGE plpgsql AS $$
DECLARE
    is_new boolean := step.state = 'done' AND :"schema".is_new_value(step.result_notes);
BEGIN
    IF step.state = 'done' AND step.type = 'join' THEN
        is_new := EXISTS (SELECT FROM :"schema".dependencies AS d
                          WHERE d.job_id = step.job_id AND d.step = step.name AND :"schema".is_new_value(d.result_notes))
                  OR :"schema".join_raises(step);
    END IF;
    IF NOT is_new THEN
        RETURN :"schema".add_turns(step, of_turn, of_after_turn);
    END IF;
    UPDATE :"schema".open_jobs AS o
    SET leased_by = o.leased_by || ' (outdated)', interrupted_epoch = o.lease_epoch
    WHERE o.id = step.job_id AND o.lease_epoch = step.watched_epoch;
    UPDATE :"schema".steps AS s SET watched_epoch = o.lease_epoch FROM :"schema".open_jobs AS o
    WHERE s.job_id = step.job_id AND s.name = step.name AND o.id = step.job_id;
    step := :"schema".add_turns(step, NULL, of_after_turn);
    RETURN jsonb_populate_record(step, '{"state": "waiting", "result": null, "result_notes": null, "due_at": null}');
END
$$;

-- A run loads its stored steps without order_step, some time after its claim. So if a worker of 0.7.0 has the job, a wait
-- that gets a new value becomes a signal that no wait has received, which is not loaded. write_wait numbers it again.
CREATE FUNCTION :"schema".hide_new_signal() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    holders text[] := ARRAY(SELECT s.holder FROM :"schema".servers AS s WHERE s.program = 80);
BEGIN
    IF holders <> '{}' THEN
        -- This waits for a claim that is under way, and makes a later one skip the job until the signal is visible.
        PERFORM FROM :"schema".open_jobs AS o WHERE o.id = NEW.job_id FOR KEY SHARE;
        UPDATE :"schema".steps AS s SET number = NULL FROM :"schema".open_jobs AS o
        WHERE s.job_id = NEW.job_id AND s.name = NEW.name
          AND o.id = NEW.job_id AND :unindexed(o.state) = 'leased' AND o.leased_by = ANY (holders);
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER hide_new_signal AFTER UPDATE OF result_notes ON :"schema".steps FOR EACH ROW
    WHEN (OLD.state = 'waiting' AND NEW.type = 'wait' AND NOT NEW.abandoned AND :"schema".is_new_value(NEW.result_notes))
    EXECUTE FUNCTION :"schema".hide_new_signal();

-- Its producers leave a batch's placeholders out of the number of jobs. They add the batch after its jobs.
CREATE FUNCTION :"schema".count_placeholders() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    NEW.jobs := greatest(NEW.jobs, (SELECT count(*) FROM :"schema".jobs AS j WHERE j.batch_id = NEW.id));
    RETURN NEW;
END
$$;
CREATE TRIGGER count_placeholders BEFORE INSERT ON :"schema".batches
    FOR EACH ROW EXECUTE FUNCTION :"schema".count_placeholders();
