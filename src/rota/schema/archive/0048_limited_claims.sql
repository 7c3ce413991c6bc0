-- Makes the cost of a claim with limits independent of dead index entries, and lowers its cost per tenant.
-- oldest program: 23

CREATE INDEX open_jobs_generation ON :"schema".open_jobs (kind, coalesce(lease_generation, 0))
    WHERE state = 'leased' AND counted;
DROP INDEX :"schema".open_jobs_counted;

-- Takes the next due jobs of one kind that has limits; claim_turns.sql calls it and describes the parameters. The claim
-- cursors are sorted by tenant. Those of the tenant '' are positions in open_jobs_next, the others in open_jobs_turn.
-- plpgsql, because each statement of such a function sees what was committed before it began: the claims of a kind with
-- limits come one after the other by an advisory lock of the transaction, and the second counts what the first took.
CREATE FUNCTION :"schema".claim_within_limits(
    kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer,
    tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text,
    at timestamptz, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamptz[], cursor_ids uuid[],
    queues text[], guests text[]
) RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    counts     boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    floor      bigint := coalesce(lowest, -2147483648);
    room       bigint := free;
    generation bigint;
    lows       bigint[];            -- the generations to count are these, and `span` more after each
    span       bigint;
    freed      uuid[];              -- leases that ran out and cannot be renewed any more
    running    jsonb;               -- live leases by tenant
    tour       integer := 1;        -- 1: tenants behind the last turn, 2: none, 3: tenants before it, 4: equal shares
    last       text := coalesce(turn_after, '');
    whose      text := last;
    tenants    text[];              -- those to visit next; '' stands for the jobs without a tenant
    waiting    text[] := '{}';      -- those left in this round of equal shares
    more       text[] := '{}';      -- those that gave all they were asked for
    share      bigint := 1;
    each       bigint := 0;         -- jobs taken of each of `tenants` so far
    clock      timestamptz;
    slice      timestamptz;
    found_ids  uuid[];
    found_more text[];
    ids        uuid[] := '{}';      -- locked, and not yet leased
    taken      bigint := 0;
    started    bigint;
    paused     text[];              -- tenants whose jobs are passed over
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    paused := ARRAY(SELECT p.name FROM :"schema".pauses AS p
                    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock));

    IF counts THEN
        SELECT g.generation, g.earlier || g.generation INTO generation, lows FROM :"schema".lease_generations AS g
        WHERE g.kind = claim_within_limits.kind ORDER BY g.generation DESC LIMIT 1;
        -- A kind without a row counts all generations, and its leases get generation 0.
        lows := 0::bigint || lows;
        span := CASE WHEN generation IS NULL THEN 9223372036854775807 ELSE 0 END;
        -- A lease that ran out does not count. It is written, as it is, so that a renewal that is under way looks at
        -- the clock again and is refused. Where the row is locked, that may be such a renewal: it counts.
        WITH over AS MATERIALIZED (
            SELECT one.id FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
                SELECT o.id FROM :"schema".open_jobs AS o
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind
                  AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
                  AND (o.lease_until <= clock) IS TRUE
                ORDER BY coalesce(o.lease_generation, 0)
                FOR UPDATE SKIP LOCKED
            ) AS one
        ), written AS (
            UPDATE :"schema".open_jobs AS j SET lease_until = j.lease_until
            WHERE j.id = ANY (ARRAY(SELECT over.id FROM over))
            RETURNING j.id
        )
        SELECT coalesce(array_agg(written.id), '{}') INTO freed FROM written;
        WITH held AS MATERIALIZED (
            SELECT one.* FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
                SELECT o.id <> ALL (freed) AS live, o.tenant, o.lease_generation FROM :"schema".open_jobs AS o
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind
                  AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
                ORDER BY coalesce(o.lease_generation, 0) OFFSET 0
            ) AS one
        )
        SELECT least(room, fleet_limit - (SELECT count(*) FROM held WHERE held.live)),
               (SELECT jsonb_object_agg(one.tenant, one.jobs)
                FROM (SELECT held.tenant, count(*) AS jobs FROM held
                      WHERE tenant_limit IS NOT NULL AND held.live AND held.tenant <> '' GROUP BY held.tenant) AS one),
               ARRAY(SELECT DISTINCT held.lease_generation FROM held WHERE held.lease_generation > 0)
        INTO room, running, lows;
    END IF;
    IF rate_jobs IS NOT NULL THEN
        -- No window touches more than 61 slices, so none ever holds more than these may.
        slice := :"schema".slice_at(clock, rate_s);
        SELECT least(room, rate_jobs - coalesce(sum(s.jobs), 0)) INTO room FROM :"schema".starts AS s
        WHERE s.kind = claim_within_limits.kind AND s.slice_at > slice - make_interval(secs => rate_s * 60.5 / 60);
    END IF;

    -- By turns: one job of each tenant from the one behind the last turn on, once around; then equal shares of what is
    -- left, of those that gave all they were asked for.
    WHILE taken < room LOOP
        IF NOT by_turns THEN
            tenants := '{""}';
            share := room;
        ELSIF tour = 2 THEN
            tenants := '{""}';
            whose := '';
            tour := 3;
        ELSIF tour < 4 THEN
            -- The next tenants that may have a due job. A step reads `stride` entries, up to the next tenant with a
            -- cursor, and stops at the first due one. The stride grows while tenants have a few future jobs each.
            WITH RECURSIVE step(tenant, stride) AS (
                SELECT whose COLLATE "C", 1
                UNION ALL
                SELECT coalesce(seen.due, seen.entries[step.stride], known.tenant),
                       CASE WHEN seen.due IS NOT NULL OR seen.entries[step.stride] IS NULL THEN 1
                            WHEN step.stride = 1 OR seen.entries[1] = seen.entries[16] THEN 16
                            ELSE least(step.stride * 4, 1024) END
                FROM step CROSS JOIN LATERAL (
                    SELECT cursor_tenants[width_bucket(step.tenant, cursor_tenants) + 1] COLLATE "C" AS tenant OFFSET 0
                ) AS known CROSS JOIN LATERAL (
                    SELECT min(entry.tenant) FILTER (WHERE entry.run_after <= clock) AS due,
                           array_agg(entry.tenant) AS entries
                    FROM ((SELECT o.tenant COLLATE "C" AS tenant, o.run_after FROM :"schema".open_jobs AS o
                           WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                             AND o.tenant COLLATE "C" > step.tenant AND known.tenant IS NULL
                           ORDER BY 1 LIMIT step.stride)
                          UNION ALL
                          (SELECT o.tenant COLLATE "C", o.run_after FROM :"schema".open_jobs AS o
                           WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                             AND o.tenant COLLATE "C" > step.tenant AND o.tenant COLLATE "C" < known.tenant
                             AND known.tenant IS NOT NULL
                           ORDER BY 1 LIMIT step.stride)) AS entry
                ) AS seen
                WHERE step.tenant IS NOT NULL AND (tour = 1 OR step.tenant < last)
            )
            SELECT ARRAY(SELECT step.tenant FROM step WHERE step.tenant > whose AND (tour = 1 OR step.tenant <= last)
                         LIMIT greatest(room - taken, 8))
            INTO tenants;
            whose := tenants[cardinality(tenants)];
            IF cardinality(tenants) < greatest(room - taken, 8) THEN
                tour := tour + 1;
            END IF;
        ELSE
            IF waiting = '{}' THEN
                EXIT WHEN more = '{}';
                each := each + share;
                waiting := more;
                more := '{}';
                share := greatest(1, (room - taken) / cardinality(waiting));
            END IF;
            tenants := waiting[:greatest(1, coalesce(array_position(waiting, '') - 1, cardinality(waiting)))];
            waiting := waiting[cardinality(tenants) + 1:];
        END IF;

        found_ids := NULL;
        IF tenants = '{""}' THEN
            -- Without turns, all jobs. With turns, those without a tenant, which have no index of their own: they are
            -- looked for among the first thousand.
            WITH RECURSIVE mark AS MATERIALIZED (
                SELECT * FROM unnest(cursor_tenants, cursor_priorities, cursor_times, cursor_ids)
                              AS m(tenant, priority, run_after, id)
                WHERE m.tenant = ''
            ), level(priority) AS (
                SELECT 2147483648
                UNION ALL
                SELECT (SELECT greatest(known.priority,
                                        (SELECT o.priority FROM :"schema".open_jobs AS o
                                         WHERE o.state = 'queued' AND o.place = 'worker'
                                           AND o.kind = claim_within_limits.kind
                                           AND o.priority < level.priority AND o.priority > known.priority
                                         ORDER BY o.priority DESC LIMIT 1))
                        FROM (SELECT greatest(max(mark.priority), floor - 1) AS priority FROM mark
                              WHERE mark.priority < level.priority) AS known)
                FROM level WHERE level.priority > floor
            )
            SELECT array_agg(next.id) INTO found_ids
            FROM (SELECT locked.id
                  FROM (SELECT due.*
                        FROM level CROSS JOIN LATERAL (
                            SELECT coalesce(max(mark.run_after), '-infinity') AS run_after,
                                   coalesce((array_agg(mark.id))[1], '00000000-0000-0000-0000-000000000000') AS id
                            FROM mark WHERE mark.priority = level.priority
                        ) AS start CROSS JOIN LATERAL (
                            SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
                            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                              AND o.priority = level.priority AND o.run_after <= clock
                              AND (o.run_after, o.id) > (start.run_after, start.id)
                              AND :"schema".may_start(o, clock, queues, guests)
                            ORDER BY o.run_after, o.id
                            LIMIT CASE WHEN by_turns THEN 1000 END
                        ) AS due
                        WHERE level.priority BETWEEN floor AND 2147483647
                        LIMIT CASE WHEN by_turns THEN 1000 END) AS due
                  CROSS JOIN LATERAL (
                      SELECT o.id FROM :"schema".open_jobs AS o
                      WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
                        AND :"schema".may_start(o, clock, queues, guests)
                      FOR UPDATE SKIP LOCKED
                  ) AS locked
                  WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = ''
                             ELSE due.tenant IS NULL OR due.tenant <> ALL (paused) END
                  LIMIT least(share, room - taken)) AS next;
            found_more := CASE WHEN cardinality(found_ids) = share THEN tenants END;
        ELSIF tenants <> '{}' THEN
            WITH mark AS MATERIALIZED (
                SELECT * FROM unnest(cursor_tenants, cursor_priorities, cursor_times, cursor_ids)
                              AS m(tenant, priority, run_after, id)
            ), next AS MATERIALIZED (
                SELECT t.tenant, job.id, job.number
                FROM (SELECT t.tenant,
                             least(share, tenant_limit - each - coalesce((running ->> t.tenant)::bigint, 0)) AS quota
                      FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
                CROSS JOIN LATERAL (
                    WITH RECURSIVE own AS MATERIALIZED (
                        SELECT * FROM mark WHERE mark.tenant = t.tenant
                    ), level(priority) AS (
                        SELECT 2147483648
                        UNION ALL
                        SELECT (SELECT greatest(known.priority,
                                                (SELECT o.priority FROM :"schema".open_jobs AS o
                                                 WHERE o.state = 'queued' AND o.place = 'worker'
                                                   AND o.kind = claim_within_limits.kind
                                                   AND o.tenant COLLATE "C" = t.tenant
                                                   AND o.priority < level.priority AND o.priority > known.priority
                                                 ORDER BY o.priority DESC LIMIT 1))
                                FROM (SELECT greatest(max(own.priority), floor - 1) AS priority FROM own
                                      WHERE own.priority < level.priority) AS known)
                        FROM level WHERE level.priority > floor
                    )
                    SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
                    FROM level CROSS JOIN LATERAL (
                        SELECT o.id FROM :"schema".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                          AND o.tenant COLLATE "C" = t.tenant AND o.priority = level.priority AND o.run_after <= clock
                          AND :"schema".may_start(o, clock, queues, guests)
                          AND (o.run_after, o.id) > (
                              coalesce((SELECT own.run_after FROM own WHERE own.priority = level.priority),
                                       '-infinity'),
                              coalesce((SELECT own.id FROM own WHERE own.priority = level.priority),
                                       '00000000-0000-0000-0000-000000000000'))
                        ORDER BY o.run_after, o.id
                        LIMIT greatest(t.quota, 0)
                        FOR UPDATE SKIP LOCKED
                    ) AS due
                    WHERE level.priority BETWEEN floor AND 2147483647
                    LIMIT greatest(t.quota, 0)
                ) AS job
                LIMIT room - taken
            )
            SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share)
            INTO found_ids, found_more FROM next;
        END IF;

        IF found_ids IS NOT NULL THEN
            ids := ids || found_ids;
            more := more || found_more;
            taken := taken + cardinality(found_ids);
        END IF;
        -- The jobs are leased before their tenants are visited again.
        IF ids <> '{}' AND (NOT by_turns OR taken >= room OR (tour = 4 AND waiting = '{}')) THEN
            RETURN QUERY
            UPDATE :"schema".open_jobs AS j
            SET state = 'leased', leased_by = holder, lease_epoch = j.lease_epoch + 1,
                lease_until = clock + make_interval(secs => lease_s), heartbeat_at = clock, started_at = clock,
                tries = j.tries + 1, max_tries = coalesce(j.max_tries, kind_tries), counted = counts,
                lease_generation = generation
            WHERE j.id = ANY (ids)
            RETURNING j.*;
            ids := '{}';
        END IF;
        EXIT WHEN NOT by_turns;
    END LOOP;

    -- At random, because a counter would leave a dead row version for each claim.
    IF counts AND taken > 0 AND (generation IS NULL OR random() * 100 < taken) THEN
        lows := ARRAY(SELECT DISTINCT g FROM unnest(lows || generation) AS g WHERE g > 0 ORDER BY g);
        INSERT INTO :"schema".lease_generations VALUES (kind, coalesce(lows[cardinality(lows)], 0) + 1, lows);
        DELETE FROM :"schema".lease_generations AS g WHERE (g.kind, g.generation) = (kind, generation);
    END IF;
    IF rate_jobs IS NOT NULL AND taken > 0 THEN
        INSERT INTO :"schema".starts AS s (kind, slice_at, jobs) VALUES (kind, slice, taken)
        ON CONFLICT ON CONSTRAINT starts_pkey DO UPDATE SET jobs = s.jobs + EXCLUDED.jobs
        RETURNING s.jobs INTO started;
        IF started = taken THEN
            -- The first of its slice takes away what no window touches any more.
            DELETE FROM :"schema".starts AS s
            WHERE s.kind = claim_within_limits.kind AND s.slice_at < slice - make_interval(secs => rate_s * 2);
        END IF;
    END IF;
END
$function$;

-- The claim of workers up to 0.2.0, which have no cursors for it.
CREATE OR REPLACE FUNCTION :"schema".claim_turns(
    kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer,
    tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text,
    at timestamptz
) RETURNS SETOF :"schema".open_jobs LANGUAGE sql VOLATILE AS $function$
    SELECT * FROM :"schema".claim_within_limits(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, '{}', '{}', '{}', '{}', NULL, NULL)
$function$;
