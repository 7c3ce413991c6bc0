-- Keeps the grants that were written for an earlier release sufficient. io/postgres/grants.py has the current ones.

-- A role that has the privilege `held` on `source` gets `given` on the `targets`, which came with migration `since` or
-- later in that release. Null stands for each of the role's privileges. The rules apply in this order.
-- A marker is a rule without which a worker, a gateway or the console cannot run.
CREATE FUNCTION :"schema".grant_rules()
    RETURNS TABLE(since integer, is_marker boolean, held text, source text, given text, targets text[])
    LANGUAGE sql IMMUTABLE AS $$
    VALUES (15, true,  'INSERT',  'servers',         NULL,      '{steps}'::text[]),
           (15, false, 'SELECT',  'tries',           NULL,      '{job_errors, error_counts, steps, step_generations}'),
           (15, false, 'SELECT',  'ended_jobs',      NULL,      '{steps, step_generations}'),
           (15, true,  'SELECT',  'usage_records',   NULL,      '{runner_credits}'),
           (15, false, 'INSERT',  'tries',           'SELECT, INSERT, UPDATE, DELETE',
                                                     '{failure_handlers, steps, step_generations, pending_signals}'),
           (15, false, 'INSERT',  'forever_keys',    NULL,      '{pending_signals, dependencies}'),
           (15, false, NULL,      'steps',           NULL,      '{dependencies}'),
           (27, true,  NULL,      'starts',          NULL,      '{key_holds}'),
           (27, false, NULL,      'starts',          NULL,      '{lease_generations}'),
           (27, false, NULL,      'steps',           NULL,      '{messages, mailboxes}'),
           (27, false, NULL,      'pending_signals', NULL,      '{pending_messages}'),
           (27, false, 'INSERT',  'pending_signals', NULL,      '{pending_wakes}'),
           (27, false, NULL,      'job_logs',        NULL,      '{streams, stream_items}'),
           (27, false, 'SELECT',  'error_counts',    NULL,      '{error_totals}'),
           (27, false, NULL,      'pauses',          NULL,      '{limit_overrides}'),
           (27, false, NULL,      'webhook_secrets', NULL,      '{webhook_headers}'),
           (27, false, NULL,      'passes',          NULL,      '{schedules}'),
           (51, true,  NULL,      'pauses',          NULL,      '{queue_pauses}'),
           (51, false, NULL,      'pauses',          NULL,      '{paused_jobs}'),
           (51, false, NULL,      'pauses',          'SELECT',  '{declared_kinds}'),
           (51, true,  NULL,      'bulk_actions',    NULL,      '{all_bulk_actions}'),
           (51, false, NULL,      'mailboxes',       NULL,      '{standby_enqueues}'),
           (51, false, 'INSERT',  'tries',           NULL,      '{pending_successes}'),
           (51, false, 'EXECUTE', 'demand',          NULL,      '{workers_needed}'),
           (51, false, 'EXECUTE', 'job_exists',      NULL,      '{runs_after}'),
           (75, true,  NULL,      'celery_values',   NULL,      '{celery_messages}'),
           (75, false, NULL,      'celery_values',   NULL,      '{celery_subscriptions}'),
           (86, true,  NULL,      'servers',         NULL,      '{machine_failures, failing_machines}'),
           (86, false, NULL,      'celery_values',   NULL,      '{celery_bindings, celery_old_brokers}'),
           (86, false, NULL,      'gateways',        NULL,      '{runner_connections}'),
           (86, false, 'SELECT',  'gateways',        NULL,      '{connected_runners}'),
           (86, false, 'INSERT',  'servers',         'SELECT',  '{connected_runners, session_callers}'),
           (86, false, 'SELECT',  'runner_jobs',     NULL,      '{session_callers}'),
           (86, true,  NULL,      'runner_jobs',     NULL,      '{machine_failures, failing_machines}'),
           (109, true, 'INSERT',  'servers',         'SELECT, INSERT, UPDATE, DELETE', '{retention_periods}'),
           (109, true, 'INSERT',  'gateways',        'SELECT, INSERT, UPDATE, DELETE', '{retention_periods}'),
           (109, true, 'INSERT',  'console_audit',   'SELECT, INSERT, UPDATE, DELETE', '{retention_periods}'),
           -- This marker only selects the roles to check. Their oldest grants name servers, but not messages.
           (101, true,  'INSERT', 'servers',         NULL,      '{}'),
           (101, false, 'DELETE', 'open_jobs',       'INSERT',  '{pending_cancels}'),
           (101, false, 'INSERT', 'starts',          NULL,      '{pending_holds}'),
           (101, false, 'SELECT', 'dependencies',    NULL,      '{deleted_dependents}'),
           (101, false, NULL,     'messages',        NULL,      '{rejected_values}'),
           (101, false, 'INSERT', 'tries',           'SELECT, INSERT', '{cancelled_parents}'),
           (101, false, 'INSERT', 'tries',           'SELECT, INSERT, UPDATE, DELETE', '{recorded_calls}'),
           (101, false, 'INSERT', 'forever_keys',    'SELECT, INSERT, UPDATE, DELETE', '{recorded_calls}'),
           (101, false, 'SELECT', 'messages',        NULL,      '{removed_fields}'),
           (101, false, 'INSERT', 'servers',         'SELECT, INSERT', '{hiding_fields}'),
           (101, false, 'INSERT', 'console_audit',   'SELECT, INSERT', '{hiding_fields}')
$$;

-- The privileges that roles other than the owner were given on a table or function: this one, or all if it is null.
CREATE FUNCTION :"schema".grants_on(object text, of_privilege text)
    RETURNS TABLE(role name, privilege text) LANGUAGE sql STABLE AS $$
    SELECT CASE a.grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(a.grantee) END, a.privilege_type
    FROM (SELECT relacl, relowner, relnamespace FROM pg_class WHERE relname = object::name
          UNION ALL
          SELECT proacl, proowner, pronamespace FROM pg_proc WHERE proname = object::name) AS o(acl, owner, namespace)
    CROSS JOIN aclexplode(o.acl) AS a
    WHERE o.namespace = quote_ident(:'schema')::regnamespace AND a.grantee <> o.owner
      AND coalesce(a.privilege_type = of_privilege, a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE'))
$$;

-- The roles that may claim jobs and need the tables of a release, and have not been checked against its rules.
CREATE FUNCTION :"schema".unchecked_roles(release integer) RETURNS SETOF name LANGUAGE sql STABLE AS $$
    SELECT DISTINCT g.role
    FROM :"schema".grant_rules() AS r CROSS JOIN :"schema".grants_on(r.source, r.held) AS g
    JOIN pg_roles AS p ON p.rolname = g.role
    JOIN :"schema".migrations AS m ON m.number = r.since
    WHERE r.since = release AND r.is_marker AND p.oid <> ALL (coalesce(m.checked_roles, '{}'))
      AND has_table_privilege(p.oid, ':"schema".open_jobs', 'UPDATE')
      AND has_table_privilege(p.oid, ':"schema".open_jobs', 'DELETE')
$$;

-- Applies the rules of a release to one role, or to all if it is null, and records that they have been checked.
CREATE FUNCTION :"schema".apply_grant_rules(release integer, to_role name) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    exempt name[];
    rule record;
    missing record;
BEGIN
    -- Of two concurrent grants on one object, the second would fail.
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' grants', 0));
    exempt := ARRAY(
        -- `rota migrate grants` covers all rules up to 75. Unlike a grant on all functions, it names only the first.
        SELECT g.role FROM :"schema".grants_on('complete_grants', 'EXECUTE') AS g WHERE release <= 75 AND g.role <> 'public'
        EXCEPT
        SELECT g.role FROM :"schema".grants_on('grants_requested', 'EXECUTE') AS g
        UNION
        SELECT p.rolname FROM :"schema".migrations AS m JOIN pg_roles AS p ON p.oid = ANY (m.checked_roles)
        WHERE m.number = release
        UNION
        -- Grants that name one table of the release withhold the others. A worker's SELECT may be one on all tables.
        SELECT g.role FROM :"schema".grant_rules() AS r, unnest(r.targets) AS target, :"schema".grants_on(target, NULL) AS g
        WHERE r.since = release AND g.role = to_role
          AND (g.privilege <> 'SELECT' OR NOT has_table_privilege(to_role, ':"schema".servers', 'INSERT')));
    FOR rule IN SELECT * FROM :"schema".grant_rules() AS r WHERE r.since = release LOOP
        FOR missing IN
            SELECT g.role, coalesce(rule.given, g.privilege) AS privilege, target
            FROM :"schema".grants_on(rule.source, rule.held) AS g CROSS JOIN unnest(rule.targets) AS target
            WHERE g.role = coalesce(to_role, g.role) AND g.role <> ALL (exempt)
        LOOP
            EXECUTE format('GRANT %s ON %s :"schema".%I TO %I', missing.privilege,
                           CASE missing.privilege WHEN 'EXECUTE' THEN 'FUNCTION' END, missing.target, missing.role);
        END LOOP;
    END LOOP;
    UPDATE :"schema".migrations AS m SET checked_roles = ARRAY(
        SELECT p.oid FROM pg_roles AS p
        WHERE p.oid = ANY (m.checked_roles)
           OR p.rolname = coalesce(to_role, p.rolname) AND p.rolname IN (SELECT :"schema".unchecked_roles(release)))
    WHERE m.number = release;
END
$$;

-- Applies the rules of the migrations up to this number to all roles, once.
CREATE FUNCTION :"schema".inherit_grants(up_to integer) RETURNS void LANGUAGE plpgsql SET jit = off AS $$
BEGIN
    IF EXISTS (SELECT FROM :"schema".migrations AS m WHERE m.number <= up_to AND m.grants_pending) THEN
        PERFORM :"schema".apply_grant_rules(m.number, NULL) FROM :"schema".migrations AS m
        WHERE m.number <= up_to AND m.grants_pending AND m.number IN (SELECT since FROM :"schema".grant_rules())
        ORDER BY m.number;
        UPDATE :"schema".migrations AS m SET grants_pending = NULL WHERE m.number <= up_to AND m.grants_pending;
    END IF;
END
$$;

-- Each process calls this when it starts, because a project may make its old grants after its last migration.
-- It completes only the roles from which the caller has its privileges. A superuser would count as a member of all.
CREATE FUNCTION :"schema".complete_grants() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    IF NOT pg_has_role(caller, current_user, 'USAGE') THEN
        PERFORM :"schema".apply_grant_rules(r.since, role)
        FROM (SELECT DISTINCT since FROM :"schema".grant_rules()) AS r CROSS JOIN :"schema".unchecked_roles(r.since) AS role
        WHERE pg_has_role(caller, role, 'USAGE') ORDER BY r.since;
    END IF;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".complete_grants TO PUBLIC;

-- The same for a worker whose administrator has revoked all functions from PUBLIC: a trigger needs no grant.
CREATE FUNCTION :"schema".grants_requested() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM :"schema".complete_grants();
    RETURN NULL;
END
$$;
CREATE TRIGGER grants_requested AFTER UPDATE OF holder ON :"schema".servers
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".grants_requested();

-- Nothing calls this. It exists because the grants of releases 0.4.0 to 0.7.0 name it.
CREATE FUNCTION :"schema".unmet_needs(ids uuid[])
    RETURNS TABLE (kind text, feature text, program integer, too_old text[], is_served boolean, set_aside_due timestamptz)
    LANGUAGE plpgsql AS $$ BEGIN END $$;

-- Triggers read the sequence, and every worker reads the table. Neither holds a secret.
GRANT SELECT ON :"schema".rollup_watermark, :"schema".sanitized_copy TO PUBLIC;

-- A sender reads the bindings, even if its grants were written for an earlier release and made after the upgrade.
GRANT SELECT ON :"schema".celery_bindings TO PUBLIC;

-- Where new functions are private, a role whose grants name each function of an earlier release needs these too.
-- An upgrade grants only those that it adds, so that it undoes no REVOKE.
GRANT EXECUTE ON FUNCTION :"schema".has_dependency_changes, :"schema".apply_left_dependency_changes,
    :"schema".share_job, :"schema".pausing_job, :"schema".pausing_jobs, :"schema".check_options, :"schema".deadline,
    :"schema".wake_queues, :"schema".extend_job, :"schema".check_after, :"schema".hold_after, :"schema".add_jobs,
    :"schema".add_job, :"schema".add_child, :"schema".active_pauses, :"schema".pauses_of, :"schema".paused_tenants,
    :"schema".passes_pause, :"schema".starts_in_window, :"schema".add_starts, :"schema".count_running,
    :"schema".begin_generation, :"schema".awaited_beyond_limit, :"schema".next_tenants, :"schema".lock_in_order,
    :"schema".lock_of_tenants, :"schema".has_job_between, :"schema".can_stand_in, :"schema".apply_duplicate,
    :"schema".hold_job, :"schema".passed_over_jobs, :"schema".default_queues, :"schema".named_queues,
    :"schema".pauses_of_job, :"schema".is_paused, :"schema".is_queue_paused, :"schema".paused_queues,
    :"schema".in_paused_queue, :"schema".names_unpaused_queue, :"schema".may_claim, :"schema".set_aside_paused,
    :"schema".is_held_by, :"schema".kinds_in_queues, :"schema".queued_groups, :"schema".holds_of, :"schema".key_cursor,
    :"schema".unseen_xacts, :"schema".order_floor, :"schema".first_in_order, :"schema".limit_floor,
    :"schema".admitted_jobs, :"schema".job_labels, :"schema".is_held_back, :"schema".parked_jobs,
    :"schema".save_key_cursors, :"schema".give_turns, :"schema".merge_starts, :"schema".fill_places,
    :"schema".park_again, :"schema".stalled_labels, :"schema".parked_routes, :"schema".contested_keys,
    :"schema".take_places_back, :"schema".assign_places, :"schema".pages_read, :"schema".admit, :"schema".hold_key,
    :"schema".shorten_key_window, :"schema".duplicates_setting, :"schema".noted_duplicate, :"schema".note_duplicate,
    :"schema".announce_step, :"schema".can_move_job, :"schema".apply_successes, :"schema".as_done, :"schema".may_notify,
    :"schema".merged_by_rules, :"schema".depends_on, :"schema".continuing_job, :"schema".wait_for_duplicate,
    :"schema".merged_notes, :"schema".add_pending_success, :"schema".offer_signal, :"schema".offer_message,
    :"schema".is_outcome_needed, :"schema".succeed_with_claim, :"schema".arrivals, :"schema".refill TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".offer_jobs TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".merge_rules, :"schema".start_of_added, :"schema".check_merged,
    :"schema".can_merge TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".machine_failed, :"schema".machine_succeeded, :"schema".begin_machine_trial,
    :"schema".machine_rank, :"schema".machine_refused TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".apply_retries, :"schema".apply_step_changes, :"schema".reopen_join,
    :"schema".older_failed_step, :"schema".older_end_reason TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".jobs_in_turn, :"schema".lock_in_turn, :"schema".queue_heads,
    :"schema".claim_turns_within_limits TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".delete_leftovers, :"schema".delete_leftovers_of TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".served_spans, :"schema".due_priorities, :"schema".cursor_time TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".is_claimable, :"schema".refill_slots, :"schema".add_turns, :"schema".is_new_value,
    :"schema".has_new_value, :"schema".is_left_to_new_worker TO PUBLIC;
GRANT EXECUTE ON FUNCTION :"schema".xact_origin TO PUBLIC;
