-- Gives each webhook target a backoff, a rate and headers, and finds deliveries by the type of their event.
-- oldest program: 23

CREATE INDEX webhook_emitted_events_type ON :"schema".webhook_emitted_events (lower(type COLLATE "C"), id, tenant);
CREATE INDEX webhook_event_deliveries_held ON :"schema".webhook_event_deliveries (target_id) WHERE state = 'held';

-- webhooks/standing.py has the rules for the first six.
ALTER TABLE :"schema".webhook_targets
    ADD COLUMN backoff_until timestamptz,  -- when the next probe may start; null unless the target backs off
    ADD COLUMN backoffs integer NOT NULL DEFAULT 0,  -- the waits in a row
    ADD COLUMN probed_at timestamptz,  -- the `started_at` of the probe in progress
    ADD COLUMN counted_at timestamptz,  -- a try that started before this does not add to `failures`
    ADD COLUMN failed_delivery_id uuid,  -- the delivery of the first of `failures`
    ADD COLUMN recovered_at timestamptz,  -- the last success that followed a failure
    ADD COLUMN rate_per_second double precision,  -- null: no limit
    ADD COLUMN rate_opens_at timestamptz,  -- when the rate allows the next claim
    ADD COLUMN header_names text[] NOT NULL DEFAULT '{}';

-- The values of a target's `header_names`, in the same order. They are as secret as webhook_secrets.
CREATE TABLE :"schema".webhook_headers (
    target_id uuid PRIMARY KEY REFERENCES :"schema".webhook_targets ON DELETE CASCADE,
    header_values text[] NOT NULL
);

-- Roles that may use the secrets get the same access.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role, a.privilege_type
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'webhook_secrets'
          AND a.grantee <> c.relowner AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON :"schema".webhook_headers TO %s', given.privilege_type, given.role);
    END LOOP;
END $$;

-- Counts the due webhook jobs that their targets' backoffs and rates let start within a minute, up to `room`.
CREATE FUNCTION :"schema".count_sendable(room bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS $function$
DECLARE
    due     record;
    targets integer := 0;
    jobs    bigint := 0;
BEGIN
    FOR due IN SELECT * FROM :"schema".webhook_due_targets(NULL, 1000) LOOP
        targets := targets + 1;
        CONTINUE WHEN due.wait_s > 60;
        jobs := jobs + (
            SELECT count(*) FROM (
                SELECT FROM :"schema".open_jobs AS o
                WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
                  AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" = due.target
                ORDER BY o.run_after, o.id
                LIMIT least(room - jobs, CASE WHEN due.backs_off THEN 1 ELSE ceil(due.rate_per_second)::bigint END)
            ) AS found);
        EXIT WHEN jobs >= room;
    END LOOP;
    -- The targets that were not read may have any number.
    RETURN CASE WHEN targets = 1000 THEN room ELSE jobs END;
END
$function$;

-- The targets that have a due job, in byte order. It steps from target to target, so the size of a backlog does not
-- matter. `target` comes from a job's payload, and is not always an id. `wait_s` is how long the target's backoff or
-- rate holds its jobs, and null if it has neither. A target that is off has neither, so that its jobs end.
CREATE FUNCTION :"schema".webhook_due_targets(after_target text, most integer)
RETURNS TABLE (target text, wait_s double precision, backs_off boolean, rate_per_second double precision)
LANGUAGE sql STABLE AS $function$
    WITH RECURSIVE due(target, number) AS (
        SELECT after_target COLLATE "C", 0
        UNION ALL
        SELECT next.target, due.number + 1
        FROM due CROSS JOIN LATERAL (
            SELECT left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" AS target FROM :"schema".open_jobs AS o
            WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
              -- No text lies between a text and that text followed by U+0001.
              AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" >= coalesce(due.target || chr(1), '')
            ORDER BY 1 LIMIT 1
        ) AS next
        WHERE due.number < most
    )
    SELECT due.target, date_part('epoch', greatest(t.backoff_until, t.rate_opens_at) - now()),
           t.backoff_until IS NOT NULL, t.rate_per_second
    FROM due LEFT JOIN LATERAL (
        SELECT t.* FROM :"schema".webhook_targets AS t
        WHERE t.disabled_at IS NULL
          AND t.id = CASE WHEN due.target LIKE '________-____-____-____-____________'
                           AND translate(due.target, '0123456789abcdef', '') = '----' THEN due.target::uuid END
        OFFSET 0
    ) AS t ON true
    WHERE due.number > 0 ORDER BY due.number
$function$;

-- Counts the due jobs of a kind that their tenants may start, up to `room`. `allowed` has the number that each paused or
-- busy tenant may start. Other tenants may start `tenant_limit` jobs, or any number if that is null.
CREATE OR REPLACE FUNCTION :"schema".count_startable(of_kind text, room bigint, allowed jsonb, tenant_limit bigint, by_turns
    boolean)
    RETURNS bigint LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    -- How many jobs, and how many tenants, are read in vain before the search changes its method or ends.
    misses_max CONSTANT integer := 1000;
    misses     integer := 0;
    seen       bigint;
    jobs       bigint;
    added      bigint;
    quota      bigint;
    whose      text := '';
BEGIN
    IF of_kind = 'rota.webhook' THEN
        room := :"schema".count_sendable(room);
    END IF;
    IF tenant_limit IS NULL AND allowed = '{}' THEN
        RETURN (SELECT count(*) FROM :"schema".first_due(of_kind, room));
    END IF;

    -- The head of the queue usually has either all due jobs or enough that can start.
    SELECT coalesce(sum(head.jobs), 0),
           coalesce(sum(least(head.jobs, CASE WHEN head.tenant IS NOT NULL
                                              THEN coalesce((allowed ->> head.tenant)::bigint, tenant_limit) END)), 0)
    INTO seen, jobs
    FROM (SELECT due.tenant, count(*) AS jobs FROM :"schema".first_due(of_kind, room + misses_max) AS due
          GROUP BY due.tenant) AS head;
    IF seen < room + misses_max OR jobs >= room THEN
        RETURN least(jobs, room);
    END IF;

    -- It is filled by tenants that are paused or at their limit. Jobs without a tenant have no index of their own, so
    -- they are taken from the head and from the end of each priority. A claim by turns finds them only in the head.
    SELECT count(DISTINCT ends.id) INTO jobs
    FROM (SELECT due.id, due.tenant FROM :"schema".first_due(of_kind, room + misses_max) AS due
          UNION ALL
          (SELECT last.id, nullif(last.tenant, '')
           FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
               SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
               WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                 AND o.run_after <= statement_timestamp()
               ORDER BY o.run_after DESC, o.id DESC LIMIT misses_max
           ) AS last
           WHERE NOT by_turns
           LIMIT 10 * misses_max)) AS ends
    WHERE ends.tenant IS NULL;

    -- The other jobs are counted tenant by tenant, which skips a backlog of any length in one step.
    WHILE jobs < room LOOP
        SELECT o.tenant INTO whose FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.tenant COLLATE "C" > whose
        ORDER BY o.tenant COLLATE "C" LIMIT 1;
        EXIT WHEN NOT FOUND;
        quota := least(room - jobs, coalesce((allowed ->> whose)::bigint, tenant_limit));
        CONTINUE WHEN quota = 0;
        added := :"schema".count_due_of_tenant(of_kind, whose, quota);
        jobs := jobs + added;
        misses := misses + (added = 0)::integer;
        IF misses > misses_max THEN
            -- One of the remaining tenants may have a due job, so a worker must keep running.
            RETURN least(greatest(jobs, 1), room);
        END IF;
    END LOOP;
    RETURN least(jobs, room);
END
$function$;
