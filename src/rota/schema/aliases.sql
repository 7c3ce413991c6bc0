-- A task with `aliases` has a kind for each of its names, which declared_kinds.other_names links. They share its limits.

-- Returns how many more calls the fleet limit and the rate allow under all names of a task, and with `per_tenant` the
-- running calls of each tenant. Both are null for a task with one name. The caller holds the kind's advisory lock.
CREATE FUNCTION :"schema".room_with_aliases(of_kind text, fleet_limit integer, per_tenant boolean, rate_calls integer,
    rate_s double precision, clock timestamptz, OUT room bigint, OUT by_tenant jsonb) LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    names text[];
BEGIN
    SELECT d.other_names || d.kind INTO names FROM :"schema".declared_kinds AS d
    WHERE d.kind = of_kind AND d.other_names <> '{}';
    IF names IS NULL THEN
        RETURN;
    END IF;
    -- Claims lock their kinds by name. To wait for this lock, which is outside that order, could deadlock.
    IF NOT pg_try_advisory_xact_lock(
        hashtextextended(:'schema' || ' aliases ' || (SELECT min(name) FROM unnest(names) AS name), 0)
    ) THEN
        room := 0;
        RETURN;
    END IF;
    IF fleet_limit IS NOT NULL OR per_tenant THEN
        WITH running AS MATERIALIZED (
            SELECT r.jobs, r.by_tenant AS tenants
            FROM unnest(names) AS name CROSS JOIN :"schema".count_running(name, per_tenant, clock) AS r
        )
        SELECT fleet_limit - (SELECT sum(running.jobs) FROM running), jsonb_object_agg(one.tenant, one.calls)
        INTO room, by_tenant
        FROM (SELECT t.key AS tenant, sum(t.value::bigint) AS calls
              FROM running CROSS JOIN jsonb_each_text(running.tenants) AS t GROUP BY t.key) AS one;
    END IF;
    IF rate_calls IS NOT NULL THEN
        SELECT least(room, rate_calls - coalesce(sum(s.jobs), 0)) INTO room
        FROM unnest(names) AS name CROSS JOIN :"schema".starts_in_window(name, rate_s, clock) AS s;
    END IF;
END
$$;

GRANT EXECUTE ON FUNCTION :"schema".room_with_aliases TO PUBLIC;
