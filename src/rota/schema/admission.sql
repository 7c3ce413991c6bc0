-- What one admission knows. `paused` and `stalled` have entries of job_labels.
CREATE TYPE :"schema".admission AS (
    clock timestamptz, cursors_at timestamptz, keeps_places boolean, paused text[], pausers uuid[], stalled text[]
);

-- The holds of a key with this reason that are in force, the longest first. The row comparison keeps the planner from
-- reading the holds of all keys by their time.
CREATE FUNCTION :"schema".holds_of(of_key text, of_type text, of_reason text, at timestamptz)
    RETURNS SETOF :"schema".key_holds LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".key_holds AS h
    WHERE h.key = of_key AND h.type = of_type AND h.reason <= of_reason AND (h.reason, h.until) > (of_reason, at)
    ORDER BY h.reason DESC, h.until DESC
$$;

-- The cursor of an order key, of a limit key or, with the key '', of all. One of another server is ignored, because its
-- transaction ids mean nothing here.
CREATE FUNCTION :"schema".key_cursor(of_key text, of_type text, at timestamptz) RETURNS SETOF :"schema".key_holds
    LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".holds_of(of_key, 'cursor', of_type, at) AS h
    WHERE h.server_start = pg_postmaster_start_time() LIMIT 1
$$;

-- The ranges of transaction ids whose changes a cursor has not seen. They end at the present, because the jobs of a
-- restored dump may have later ids, and every scan would read those.
CREATE FUNCTION :"schema".unseen_xacts(c :"schema".key_holds) RETURNS TABLE (low xid8, high xid8) LANGUAGE sql STABLE AS $$
    SELECT * FROM unnest(c.open_xacts || c.next_xact,
                         c.open_xacts || greatest(pg_snapshot_xmax(pg_current_snapshot()), pg_current_xact_id_if_assigned()))
$$;

-- An id that no open job of this order key is below, or null if the key has no cursor.
CREATE FUNCTION :"schema".order_floor(of_key text, at timestamptz) RETURNS uuid LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    c :"schema".key_holds;
BEGIN
    SELECT * INTO c FROM :"schema".key_cursor(of_key, 'order', at);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RETURN least(c.job_id, (
        SELECT min(new.id::text COLLATE "C")::uuid FROM :"schema".unseen_xacts(c) AS x CROSS JOIN LATERAL (
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.order_key IS NOT NULL AND hashtextextended(o.order_key, 0) = hashtextextended(of_key, 0)
              AND o.key_xact BETWEEN x.low AND x.high
            ORDER BY o.key_xact OFFSET 0) AS new));
END
$$;

-- The job that holds an order key, if there is one, and then the first that waits for it.
CREATE FUNCTION :"schema".first_in_order(of_key text, floor uuid) RETURNS TABLE (row_id tid, id uuid, key_stage text)
    LANGUAGE sql STABLE AS $$
    (SELECT o.ctid, o.id, o.key_stage FROM :"schema".open_jobs AS o
     WHERE o.order_key = of_key AND o.has_turn >= true AND o.id >= coalesce(floor, '00000000-0000-0000-0000-000000000000')
     ORDER BY o.has_turn, o.id LIMIT 1)
    UNION ALL
    (SELECT o.ctid, o.id, o.key_stage FROM :"schema".open_jobs AS o
     WHERE o.order_key = of_key AND o.has_turn IS NULL AND o.id >= coalesce(floor, '00000000-0000-0000-0000-000000000000')
     ORDER BY o.has_turn, o.id LIMIT 1)
$$;

-- The cursor of a limit key, brought up to date: no parked job is before its position, and it lists all admitted jobs.
CREATE FUNCTION :"schema".limit_floor(of_key text, at timestamptz) RETURNS :"schema".key_holds LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    c   :"schema".key_holds;
    job record;
BEGIN
    SELECT * INTO c FROM :"schema".key_cursor(of_key, 'limit', at);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    FOR job IN
        SELECT new.* FROM :"schema".unseen_xacts(c) AS x CROSS JOIN LATERAL (
            SELECT o.id, o.key_stage, o.priority, o.parked_at FROM :"schema".open_jobs AS o
            WHERE o.limit_key IS NOT NULL AND hashtextextended(o.limit_key, 0) = hashtextextended(of_key, 0)
              AND o.key_stage IS NOT NULL AND o.key_xact BETWEEN x.low AND x.high
            ORDER BY o.key_xact OFFSET 0) AS new
    LOOP
        IF job.key_stage = 'admitted' THEN
            c.admitted := c.admitted || job.id;
        ELSIF job.key_stage = 'limit' AND (c.priority, job.parked_at, job.id) < (job.priority, c.due_at, c.job_id) THEN
            c.priority := job.priority;
            c.due_at := job.parked_at;
            c.job_id := job.id;
        END IF;
    END LOOP;
    RETURN c;
END
$$;

-- The jobs that a limit key has admitted. `c` is from limit_floor, or null.
CREATE FUNCTION :"schema".admitted_jobs(of_key text, c :"schema".key_holds) RETURNS SETOF :"schema".open_jobs LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".open_jobs AS o WHERE c.admitted IS NULL AND o.limit_key = of_key AND o.key_stage = 'admitted'
    UNION ALL
    SELECT * FROM :"schema".open_jobs AS o
    WHERE o.id = ANY (c.admitted) AND concat(o.key_stage, ' ', o.limit_key) = 'admitted ' || of_key
$$;

-- The groups that a job belongs to: its kind, its tenant, its queue_label, and two combinations.
CREATE FUNCTION :"schema".job_labels(kind text, tenant text, queue text) RETURNS text[]
    LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT ARRAY['kind:' || kind, 'tenant:' || tenant, 'queue:' || :queue_label(queue, kind),
                 'route:' || coalesce(queue, '') || ' ' || kind, 'share:' || tenant || ' ' || kind]
$$;

CREATE FUNCTION :"schema".is_held_back(job_id uuid, kind text, tenant text, tenant_from uuid, queue text, a :"schema".admission)
    RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN a.paused = '{}' AND a.stalled IS NULL THEN false ELSE (a.paused || a.stalled) && :"schema".job_labels(
        kind, CASE WHEN NOT :"schema".passes_pause(job_id, tenant_from, a.pausers) THEN tenant END, queue) END
$$;

-- The first `most` jobs that are parked for a limit key and not held back, in their order.
CREATE FUNCTION :"schema".parked_jobs(of_key text, c :"schema".key_holds, a :"schema".admission, most bigint)
    RETURNS TABLE (id uuid, kind text, tenant text, queue text, priority integer, parked_at timestamptz,
                   key_concurrency integer, key_rate_count integer, key_rate_s double precision)
    LANGUAGE sql STABLE AS $$
    SELECT job.* FROM (
        VALUES (c.priority::bigint, c.priority, c.due_at, c.job_id),
               (coalesce(c.priority, 2147483648) - 1, -2147483648, '-infinity', '00000000-0000-0000-0000-000000000000')
    ) AS part(highest, lowest, parked_at, id) CROSS JOIN LATERAL (
        SELECT o.id, o.kind, o.tenant, o.queue, o.priority, o.parked_at, o.key_concurrency, o.key_rate_count, o.key_rate_s
        FROM :"schema".open_jobs AS o
        WHERE o.limit_key = of_key AND o.key_stage = 'limit' AND o.priority BETWEEN part.lowest AND part.highest
          AND (o.parked_at, o.id) >= (part.parked_at, part.id)
          AND NOT :"schema".is_held_back(o.id, o.kind, o.tenant, o.tenant_from, o.queue, a)
        ORDER BY o.priority DESC, o.parked_at, o.id LIMIT most
    ) AS job
    LIMIT most
$$;

-- Stores where the open jobs of these keys begin, and which transactions this statement cannot see. Unlike a claim
-- cursor, such a cursor misses no job.
CREATE FUNCTION :"schema".save_key_cursors(order_keys text[], limit_keys text[], clock timestamptz) RETURNS void
    LANGUAGE plpgsql AS $$
DECLARE
    any_job :"schema".admission;
BEGIN
    any_job.paused := '{}';
    INSERT INTO :"schema".key_holds (until, type, key, reason, job_id, priority, due_at, admitted, open_xacts, next_xact,
                                server_start)
    SELECT clock + interval '5 minutes', 'cursor', k.key, k.type, coalesce(k.id, 'ffffffff-ffff-ffff-ffff-ffffffffffff'),
           k.priority, k.due_at, k.admitted, ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())) || pg_current_xact_id(),
           pg_snapshot_xmax(pg_current_snapshot()), pg_postmaster_start_time()
    FROM (SELECT k.key, 'limit' AS type, first.id, coalesce(first.priority, -2147483648) AS priority,
                 coalesce(first.parked_at, 'infinity') AS due_at,
                 ARRAY(SELECT job.id FROM :"schema".admitted_jobs(k.key, k.c) AS job) AS admitted
          FROM (SELECT key, :"schema".limit_floor(key, clock) AS c FROM unnest(limit_keys) AS key GROUP BY key) AS k
          LEFT JOIN :"schema".parked_jobs(k.key, k.c, any_job, 1) AS first ON true
          UNION ALL
          SELECT k.key, 'order', (SELECT min(job.id::text COLLATE "C")::uuid FROM :"schema".first_in_order(k.key, k.floor) AS job),
                 NULL, NULL, NULL
          FROM (SELECT key, :"schema".order_floor(key, clock) AS floor FROM unnest(order_keys) AS key GROUP BY key) AS k) AS k;
END
$$;

-- Gives each of these order keys to its first job, if that is parked and nothing holds the key. A job that has a limit
-- key moves on to wait for that.
CREATE FUNCTION :"schema".give_turns(keys text[], a :"schema".admission, OUT kinds text[], OUT due_at timestamptz,
                                    OUT limit_keys text[])
    RETURNS record LANGUAGE plpgsql AS $$
BEGIN
    WITH first AS MATERIALIZED (
        SELECT k.key, (SELECT o.ctid FROM :"schema".open_jobs AS o WHERE o.ctid = head.row_id AND o.key_stage = 'order'
                       FOR NO KEY UPDATE SKIP LOCKED) AS locked
        FROM (SELECT key, :"schema".order_floor(key, a.cursors_at) AS floor FROM unnest(keys) AS key GROUP BY key) AS k
        CROSS JOIN LATERAL (SELECT * FROM :"schema".first_in_order(k.key, k.floor) LIMIT 1) AS head
        WHERE head.key_stage = 'order'
          AND (SELECT true FROM :"schema".key_holds AS h
               WHERE h.key = k.key AND h.type = 'order' AND h.reason IS NOT NULL LIMIT 1) IS NULL
    ), turned AS (
        UPDATE :"schema".open_jobs AS j
        SET has_turn = true,
            key_stage = CASE WHEN j.limit_key IS NULL THEN 'admitted' ELSE 'limit' END,
            run_after = CASE WHEN j.limit_key IS NOT NULL THEN j.run_after
                             WHEN a.keeps_places THEN least(j.parked_at, a.clock) ELSE a.clock END,
            key_xact = CASE WHEN j.limit_key IS NULL THEN j.key_xact ELSE pg_current_xact_id() END,
            parked_at = CASE WHEN j.limit_key IS NOT NULL THEN j.parked_at END
        WHERE j.ctid = ANY (ARRAY(SELECT first.locked FROM first))
        RETURNING j.kind, j.order_key, j.limit_key, j.run_after
    ), missed AS (
        -- Another transaction has locked the job, or has changed it since this statement began.
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT a.clock + interval '0.2 s', 'order', first.key FROM first
        WHERE first.key NOT IN (SELECT t.order_key FROM turned AS t)
    )
    SELECT array_agg(t.kind) FILTER (WHERE t.limit_key IS NULL), min(t.run_after),
           array_agg(t.limit_key) FILTER (WHERE t.limit_key IS NOT NULL)
    INTO kinds, due_at, limit_keys FROM turned AS t;
END
$$;

-- Replaces the starts of a key with one row for each sixtieth of its window, which ends with the last of them.
CREATE FUNCTION :"schema".merge_starts(of_key text, window_s double precision, clock timestamptz) RETURNS void
    LANGUAGE plpgsql AS $$
BEGIN
    WITH slice AS MATERIALIZED (
        SELECT array_agg(h.ctid) AS row_ids, max(h.until) AS until, sum(coalesce(h.starts, 1)) AS starts,
               (array_agg(h.job_id))[1] AS job_id
        FROM :"schema".key_holds AS h
        WHERE h.key = of_key AND h.type = 'limit' AND h.reason = 'started' AND (h.reason, h.until) > ('started', clock)
        GROUP BY :"schema".slice_at(h.until, window_s) HAVING bool_or(h.starts IS NULL)
    ), merged AS (
        DELETE FROM :"schema".key_holds AS h WHERE h.ctid = ANY (ARRAY(SELECT unnest(slice.row_ids) FROM slice))
    )
    INSERT INTO :"schema".key_holds (until, type, key, reason, job_id, starts)
    SELECT slice.until, 'limit', of_key, 'started', slice.job_id, slice.starts FROM slice;
END
$$;

-- Admits the parked jobs of these limit keys that fit. A job that is admitted counts against both limits before it
-- starts, so a claim has nothing to check. For the keys in `ended`, only runs have ended, which frees nothing of a
-- rate. `examined` has the keys that had parked jobs.
CREATE FUNCTION :"schema".fill_places(keys text[], ended text[], a :"schema".admission, OUT kinds text[],
                                 OUT due_at timestamptz, OUT examined text[])
    LANGUAGE plpgsql AS $$
DECLARE
    most CONSTANT integer := 1000;  -- the jobs that one call admits
    windows jsonb;                  -- of the keys with many starts to count
BEGIN
    WITH used AS MATERIALIZED (
        SELECT k.key, k.c, first.key_concurrency, first.key_rate_count, first.key_rate_s, holds.single_starts,
               jobs.places + holds.places AS places, jobs.starts + holds.starts AS starts
        FROM (SELECT key, :"schema".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key GROUP BY key) AS k
        CROSS JOIN LATERAL (
            SELECT * FROM :"schema".parked_jobs(k.key, k.c, a, 1) AS p
            WHERE p.key_concurrency IS NOT NULL OR (k.key = ANY (ended)) IS NOT TRUE OFFSET 0
        ) AS first CROSS JOIN LATERAL (
            SELECT count(*) AS places, count(*) FILTER (WHERE job.state = 'queued') AS starts
            FROM :"schema".admitted_jobs(k.key, k.c) AS job WHERE first.id IS NOT NULL
        ) AS jobs CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE h.reason = 'stopping') AS places, bool_or(h.reason = 'backoff') AS backs_off,
                   coalesce(sum(coalesce(h.starts, 1)) FILTER (WHERE h.reason = 'started'), 0) AS starts,
                   count(*) FILTER (WHERE h.starts IS NULL) AS single_starts
            FROM unnest('{backoff,started,stopping}'::text[]) AS one(reason)
            CROSS JOIN :"schema".holds_of(k.key, 'limit', one.reason, a.clock) AS h WHERE first.id IS NOT NULL
        ) AS holds
        WHERE holds.backs_off IS NOT TRUE
    ), fitting AS MATERIALIZED (
        SELECT used.key, (SELECT o.id FROM :"schema".open_jobs AS o
                          WHERE o.id = next.id AND concat(o.key_stage, ' ', o.limit_key) = 'limit ' || used.key
                          FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM used CROSS JOIN LATERAL (
            SELECT p.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number,
                   min(least(p.key_concurrency - used.places, p.key_rate_count - used.starts))
                       OVER (ROWS UNBOUNDED PRECEDING) AS room
            FROM :"schema".parked_jobs(used.key, used.c, a, greatest(
                least(used.key_concurrency - used.places, used.key_rate_count - used.starts), 0)) AS p
        ) AS next
        WHERE next.number <= next.room
        LIMIT most
    ), unfinished AS (
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT a.clock + interval '0.2 s', 'limit', f.key FROM fitting AS f WHERE f.id IS NULL
        UNION
        SELECT a.clock, 'limit', unnest(keys) WHERE (SELECT count(*) FROM fitting) = most
    ), admitted AS (
        UPDATE :"schema".open_jobs AS j
        SET key_stage = 'admitted', run_after = least(CASE WHEN a.keeps_places THEN j.parked_at END, a.clock),
            parked_at = NULL, key_xact = DEFAULT
        WHERE j.id = ANY (ARRAY(SELECT f.id FROM fitting AS f))
        RETURNING j.kind, j.run_after
    )
    SELECT array_agg(admitted.kind), min(admitted.run_after), ARRAY(SELECT used.key FROM used),
           (SELECT jsonb_object_agg(used.key, used.key_rate_s) FROM used
            WHERE used.single_starts > 32 AND used.key_rate_count > 100)
    INTO kinds, due_at, examined, windows FROM admitted;
    IF windows IS NOT NULL THEN
        PERFORM :"schema".merge_starts(w.key, w.value::double precision, a.clock) FROM jsonb_each_text(windows) AS w;
    END IF;
END
$$;

-- Takes their places in a limit key from admitted jobs that have not started.
CREATE FUNCTION :"schema".park_again(ids uuid[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE :"schema".open_jobs AS j
    SET key_stage = 'limit', parked_at = j.run_after, run_after = :never, key_xact = DEFAULT
    WHERE j.id = ANY (ARRAY(SELECT o.id FROM :"schema".open_jobs AS o
                            WHERE o.id = ANY (ids) AND concat(o.state, o.key_stage) = 'queuedadmitted'
                            FOR NO KEY UPDATE SKIP LOCKED));
END
$$;

-- The job_labels of those jobs of a kind and a queue that no worker can start now. If it is wrong, as for a worker that
-- has just died, a key is only used less.
CREATE FUNCTION :"schema".stalled_labels(of_kind text, of_queue text, clock timestamptz) RETURNS text[]
    LANGUAGE plpgsql STABLE AS $$
DECLARE
    labels text[] := :"schema".job_labels(of_kind, NULL, of_queue);
    kind   record;
BEGIN
    SELECT coalesce(v.fleet_limit, l.fleet) AS fleet, l.tenant, coalesce(v.rate_count, l.rate_count) AS rate_count,
           coalesce(v.rate_s, l.rate_s) AS rate_s
    INTO kind
    -- The 60 seconds are LIVE_S of rota.queue.fleet.servers.
    FROM (SELECT w.limits FROM :"schema".servers AS w
          WHERE w.seen_at >= now() - interval '60 seconds' AND NOT w.draining AND :claims_from(w, of_kind, of_queue)
          LIMIT 1) AS s
    CROSS JOIN jsonb_to_record(coalesce(s.limits -> of_kind, '{}'))
        AS l(fleet integer, tenant integer, rate_count integer, rate_s double precision)
    LEFT JOIN :"schema".limit_overrides AS v ON v.kind = of_kind;
    IF NOT FOUND THEN
        RETURN labels[4:4];
    ELSIF num_nonnulls(kind.fleet, kind.tenant, kind.rate_count) = 0 THEN
        RETURN NULL;
    ELSIF kind.rate_count <= (SELECT sum(s.jobs) FROM :"schema".starts_in_window(of_kind, kind.rate_s, clock) AS s) THEN
        RETURN labels[1:1];
    END IF;
    RETURN (SELECT CASE WHEN sum(one.jobs) >= kind.fleet THEN labels[1:1]
                        ELSE array_agg((:"schema".job_labels(of_kind, one.tenant, of_queue))[5])
                                 FILTER (WHERE one.jobs >= kind.tenant AND one.tenant IS NOT NULL) END
            FROM (SELECT o.tenant, :count_calls(o) AS jobs FROM :"schema".open_jobs AS o
                  WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind AND (o.lease_until > clock) IS TRUE
                  GROUP BY o.tenant) AS one);
END
$$;

-- The jobs that are parked for a limit key, with the columns of the index open_jobs_limit_route.
CREATE FUNCTION :"schema".parked_routes(of_key text) RETURNS TABLE (kind text, queue text, route bigint, tenant bigint)
    LANGUAGE sql STABLE AS $$
    SELECT o.kind, o.queue, hashtextextended(coalesce(o.queue, '') || ' ' || o.kind, 0),
           hashtextextended(coalesce(o.tenant, ''), 0)
    FROM :"schema".open_jobs AS o
    WHERE :unindexed(o.key_stage) = 'limit' AND hashtextextended(o.limit_key, 0) = hashtextextended(of_key, 0)
$$;

-- The limit keys among these that have an unstarted admitted job, and a parked job that may deserve its place more.
CREATE FUNCTION :"schema".contested_keys(keys text[], a :"schema".admission) RETURNS text[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT k.key FROM (SELECT key, :"schema".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key OFFSET 0) AS k
        CROSS JOIN LATERAL (
            SELECT p.*, hashtextextended(coalesce(p.queue, '') || ' ' || p.kind, 0) AS route,
                   hashtextextended(coalesce(p.tenant, ''), 0) AS tenant_hash
            FROM :"schema".parked_jobs(k.key, k.c, a, 1) AS p
        ) AS first
        WHERE CASE (SELECT bool_or(job.priority < first.priority OR (job.kind, job.queue, job.tenant)
                                   IS DISTINCT FROM (first.kind, first.queue, first.tenant))
                    FROM :"schema".admitted_jobs(k.key, k.c) AS job WHERE :unindexed(job.state) = 'queued')
            WHEN true THEN true
            WHEN false THEN coalesce(
                (SELECT true FROM :"schema".parked_routes(k.key) AS p WHERE (p.route, p.tenant) > (first.route, first.tenant_hash)
                 ORDER BY p.route, p.tenant LIMIT 1),
                (SELECT true FROM :"schema".parked_routes(k.key) AS p WHERE (p.route, p.tenant) < (first.route, first.tenant_hash)
                 ORDER BY p.route DESC, p.tenant DESC LIMIT 1)) END);
END
$$;

-- Parks the admitted jobs of these keys that cannot start, or have a lower priority, if a parked job can start instead.
-- `freed` has their keys.
CREATE FUNCTION :"schema".take_places_back(keys text[], a :"schema".admission, OUT freed text[], OUT stalled text[])
    LANGUAGE plpgsql AS $$
DECLARE
    ids uuid[];
BEGIN
    WITH RECURSIVE parked AS (
        SELECT key, NULL::text AS kind, NULL::text AS queue, (-9223372036854775808)::bigint AS route FROM unnest(keys) AS key
        UNION ALL
        SELECT parked.key, next.* FROM parked CROSS JOIN LATERAL (
            SELECT p.kind, p.queue, p.route FROM :"schema".parked_routes(parked.key) AS p WHERE p.route > parked.route
            ORDER BY p.route LIMIT 1) AS next
    ), found AS MATERIALIZED (
        SELECT ARRAY(
            SELECT unnest(:"schema".stalled_labels(route.kind, route.queue, a.clock))
            FROM (SELECT parked.kind, parked.queue FROM parked WHERE parked.kind IS NOT NULL
                  UNION
                  SELECT job.kind, job.queue
                  FROM (SELECT key, :"schema".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key OFFSET 0) AS k
                  CROSS JOIN :"schema".admitted_jobs(k.key, k.c) AS job) AS route) AS labels
    )
    SELECT found.labels, ARRAY(SELECT DISTINCT parked.key FROM parked WHERE parked.kind IS NOT NULL
                               AND NOT :"schema".job_labels(parked.kind, NULL, parked.queue) && (found.labels || a.paused))
    INTO stalled, keys FROM found;
    a.stalled := stalled;

    SELECT array_agg(loser.id), array_agg(k.key) INTO ids, freed
    FROM (SELECT key, :"schema".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key OFFSET 0) AS k
    CROSS JOIN :"schema".parked_jobs(k.key, k.c, a, 1) AS best CROSS JOIN LATERAL (
        SELECT job.id FROM :"schema".admitted_jobs(k.key, k.c) AS job
        WHERE :unindexed(job.state) = 'queued' AND (job.priority < best.priority
              OR :"schema".is_held_back(job.id, job.kind, job.tenant, job.tenant_from, job.queue, a))
        LIMIT 100
    ) AS loser;
    IF ids IS NOT NULL THEN
        PERFORM :"schema".park_again(ids);
        -- For passed_over_jobs, so that an autoscaler starts a worker although the key is never idle.
        WITH lacking AS MATERIALIZED (
            SELECT route, (array_agg(o.id))[1] AS id
            FROM :"schema".open_jobs AS o CROSS JOIN unnest((:"schema".job_labels(o.kind, NULL, o.queue))[4:4]) AS route
            WHERE o.id = ANY (ids) AND route = ANY (a.stalled) AND NOT EXISTS (
                SELECT FROM :"schema".passed_over_jobs(a.clock) AS p WHERE p.kind = o.kind AND p.queue IS NOT DISTINCT FROM o.queue)
            GROUP BY route
        ), outdated AS (
            DELETE FROM :"schema".key_holds AS h
            WHERE h.key = '' AND h.type = 'unserved' AND h.reason IS NOT NULL
              AND h.job_id NOT IN (SELECT p.id FROM :"schema".passed_over_jobs(a.clock) AS p)
        )
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        SELECT 'infinity', 'unserved', '', lacking.route, lacking.id FROM lacking;
    END IF;
END
$$;

-- Gives the places of these limit keys to the first jobs that can start. Places that none of those needs go to the
-- others, so that autoscalers and `rota doctor` see them.
CREATE FUNCTION :"schema".assign_places(keys text[], ended text[], a :"schema".admission, OUT kinds text[], OUT due_at timestamptz)
    LANGUAGE plpgsql AS $$
DECLARE
    taken record;
BEGIN
    a.paused := ARRAY(SELECT p.scope || ':' || p.name FROM :"schema".active_pauses(a.clock) AS p WHERE p.scope <> 'all');
    IF a.paused <> '{}' THEN
        a.paused := a.paused || ARRAY(SELECT 'queue:' || unnest(:"schema".paused_queues(a.clock)));
        a.pausers := :"schema".pausing_jobs();
        PERFORM :"schema".park_again(array_agg(job.id))
        FROM (SELECT key, :"schema".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key
              WHERE (key = ANY (ended)) IS NOT TRUE GROUP BY key) AS k
        CROSS JOIN :"schema".admitted_jobs(k.key, k.c) AS job
        WHERE :"schema".is_held_back(job.id, job.kind, job.tenant, job.tenant_from, job.queue, a);
    END IF;
    SELECT * INTO kinds, due_at, keys FROM :"schema".fill_places(keys, ended, a);
    keys := CASE WHEN keys <> '{}' THEN :"schema".contested_keys(keys, a) ELSE keys END;
    IF keys = '{}' THEN
        RETURN;
    END IF;

    -- No event says that a job has become unable to start. Keys that are due in the same second are examined together,
    -- and the more there are, the longer they wait.
    INSERT INTO :"schema".key_holds (until, type, key, reason)
    SELECT date_trunc('second', a.clock + make_interval(secs => 1.5 + 0.01 * cardinality(keys))), 'contest', k.key, 'limit'
    FROM unnest(keys) AS k(key)
    WHERE (SELECT true FROM :"schema".holds_of(k.key, 'contest', 'limit', a.clock) LIMIT 1) IS NULL;

    taken := :"schema".take_places_back(keys, a);
    FOR round IN 1 .. CASE WHEN taken.freed IS NULL THEN 0 ELSE 2 END LOOP
        a.stalled := CASE WHEN round = 1 THEN taken.stalled END;
        SELECT assign_places.kinds || more.kinds, least(assign_places.due_at, more.due_at) INTO kinds, due_at
        FROM :"schema".fill_places(taken.freed, NULL, a) AS more;
    END LOOP;
END
$$;

-- How many pages of jobs and holds this connection has read. Only differences mean anything.
CREATE FUNCTION :"schema".pages_read() RETURNS bigint LANGUAGE sql AS $$
    SELECT pg_stat_get_xact_blocks_fetched(':"schema".open_jobs'::regclass)
           + pg_stat_get_xact_blocks_fetched(':"schema".key_holds'::regclass)
$$;

-- Parks the jobs with a key that have become due, and admits those whose turn it is. Returns the kind of each, or
-- null if another worker is doing the same, and their earliest start time. A parked job is never due, so no
-- claim reads it. With `keeps_places` it gets its start time back, which is behind the caller's claim cursors.
-- `work_at` is conditions_due_at before the call, and `expires` says whether a job is past its deadline.
CREATE FUNCTION :"schema".admit(at timestamptz, keeps_places boolean, OUT kinds text[], OUT due_at timestamptz,
                           OUT work_at timestamptz, OUT expires boolean)
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
        SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    most CONSTANT integer := 1000;
    a          :"schema".admission;
    since      timestamptz;
    scan_time  interval;  -- set if a scan without cursors has met many dead rows
    pages      bigint := :"schema".pages_read();
    changes    bigint;
    order_keys text[];
    limit_keys text[];
    ended      text[];
    serial_keys text[];
    moved      uuid[];
    requests   :"schema".key_holds[];  -- for a higher priority
BEGIN
    a.clock := coalesce(at, now());
    work_at := :"schema".conditions_due_at();
    IF (work_at <= a.clock) IS NOT TRUE THEN
        kinds := '{}';
        RETURN;
    ELSIF NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' admission', 0)) THEN
        RETURN;
    END IF;
    since := (SELECT c.due_at FROM :"schema".key_cursor('', 'all', a.clock) AS c);
    IF since IS NULL AND at IS NULL AND :"schema".pages_read() - pages > 8 THEN
        -- The first scan has marked the dead index entries, unless an old snapshot still needs them.
        pages := :"schema".pages_read();
        PERFORM :"schema".conditions_due_at();
        scan_time := CASE WHEN :"schema".pages_read() - pages > 8 THEN clock_timestamp() - statement_timestamp() END;
    END IF;
    a.cursors_at := CASE WHEN since IS NOT NULL OR scan_time IS NOT NULL THEN a.clock END;
    a.keeps_places := keeps_places AND a.cursors_at IS NULL;
    since := coalesce(since, '-infinity');

    WITH parked AS (
        UPDATE :"schema".open_jobs AS j
        SET key_stage = CASE WHEN j.has_turn IS NULL AND :job_ahead(j, a.clock) IS NOT NULL THEN 'serial'
                             WHEN j.order_key IS NULL THEN 'limit' ELSE 'order' END,
            key_xact = CASE WHEN j.order_key IS NULL THEN pg_current_xact_id() ELSE j.key_xact END,
            parked_at = coalesce(j.parked_at, j.run_after), run_after = :never
        WHERE j.ctid = ANY (ARRAY(
            SELECT o.ctid FROM :"schema".open_jobs AS o
            WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL
              AND o.run_after BETWEEN since AND a.clock AND :unindexed(o.state) = 'queued'
            ORDER BY o.run_after, o.id LIMIT most FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING j.key_stage AS type,
                  CASE j.key_stage WHEN 'serial' THEN j.serial_key ELSE coalesce(j.order_key, j.limit_key) END AS key,
                  false AS is_end
    ), over AS (
        DELETE FROM :"schema".key_holds AS h
        WHERE h.ctid = ANY (ARRAY(SELECT d.ctid FROM :"schema".key_holds AS d WHERE d.until BETWEEN since AND a.clock
                                  ORDER BY d.until LIMIT most))
        RETURNING CASE h.type WHEN 'contest' THEN 'limit' ELSE h.type END AS type, h.key,
                  h.reason IS NULL AND h.job_id IS NOT NULL AS is_end, h.job_id, h AS hold
    )
    SELECT array_agg(k.key) FILTER (WHERE k.type = 'order'), array_agg(k.key) FILTER (WHERE k.type = 'limit'),
           array_agg(k.key) FILTER (WHERE k.type = 'limit' AND k.has_only_ends), sum(k.count),
           (SELECT true FROM :"schema".open_jobs AS o WHERE o.started_at IS NULL AND o.expires_at BETWEEN since AND a.clock
            ORDER BY o.expires_at LIMIT 1),
           array_agg(k.key) FILTER (WHERE k.type = 'serial'), ARRAY(SELECT over.job_id FROM over WHERE over.type = 'serial'),
           (SELECT array_agg(over.hold) FROM over WHERE over.type = 'priority')
    INTO order_keys, limit_keys, ended, changes, expires, serial_keys, moved, requests
    FROM (SELECT one.type, one.key, bool_and(one.is_end) AS has_only_ends, count(*)
          FROM (SELECT * FROM parked UNION ALL SELECT over.type, over.key, over.is_end FROM over) AS one
          GROUP BY one.type, one.key) AS k;

    IF requests IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key, job_id, priority)
        SELECT a.clock + interval '0.2 s', r.type, r.key, r.job_id, r.priority
        FROM unnest(requests) AS r WHERE NOT :"schema".raise_priority(r);
    END IF;
    IF array_position(limit_keys, NULL) IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key)
        SELECT DISTINCT a.clock, 'limit', o.limit_key FROM :"schema".open_jobs AS o
        WHERE o.limit_key IS NOT NULL AND o.key_stage = 'limit';
        limit_keys := array_remove(limit_keys, NULL);
    END IF;
    IF serial_keys IS NOT NULL THEN
        SELECT next.kinds, next.due_at, order_keys || next.more_order_keys, limit_keys || next.more_limit_keys,
               CASE WHEN next.more_limit_keys IS NULL THEN ended END
        INTO kinds, due_at, order_keys, limit_keys, ended
        FROM :"schema".examine_serial_keys(serial_keys, moved, a) AS next(kinds, due_at, more_order_keys, more_limit_keys);
    END IF;
    pages := :"schema".pages_read();
    IF order_keys <> '{}' THEN
        SELECT admit.kinds || first.kinds, least(admit.due_at, first.due_at),
               limit_keys || first.more_keys, CASE WHEN first.more_keys IS NULL THEN ended END
        INTO kinds, due_at, limit_keys, ended FROM :"schema".give_turns(order_keys, a) AS first(kinds, due_at, more_keys);
    END IF;
    IF limit_keys <> '{}' THEN
        SELECT admit.kinds || more.kinds, least(admit.due_at, more.due_at) INTO kinds, due_at
        FROM :"schema".assign_places(limit_keys, ended, a) AS more;
    END IF;
    kinds := coalesce(kinds, '{}');

    IF a.cursors_at IS NOT NULL
       AND :"schema".pages_read() - pages > 50 * cardinality(order_keys || limit_keys) + 10 * cardinality(kinds) THEN
        PERFORM :"schema".save_key_cursors(order_keys, limit_keys, a.clock);
    END IF;
    IF scan_time IS NOT NULL AND changes < most AND order_keys || limit_keys <> '{}' THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, due_at, server_start)
        VALUES (a.clock + least(greatest(20 * scan_time, '0.25 s'), '10 s'), 'cursor', '', 'all',
                a.clock - interval '0.1 s', pg_postmaster_start_time());
    END IF;
    IF kinds <> '{}' THEN
        PERFORM :"schema".wake(ARRAY(SELECT DISTINCT unnest(kinds)), at);
    END IF;
END
$$;

-- Lets no job of a limit key start for so many seconds. It never shortens a hold, but 0 ends it.
CREATE FUNCTION :"schema".hold_key(of_key text, for_s double precision, by_job uuid, at timestamptz) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' admission', 0));
    WITH earlier AS (
        DELETE FROM :"schema".key_holds AS h WHERE h.key = of_key AND h.type = 'limit' AND h.reason = 'backoff' RETURNING h.until
    )
    INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
    SELECT greatest(coalesce(at, now()) + make_interval(secs => for_s), max(earlier.until) FILTER (WHERE for_s > 0)),
           'limit', of_key, 'backoff', by_job
    FROM earlier;
    PERFORM :"schema".park_again(array_agg(job.id)) FROM :"schema".admitted_jobs(of_key, NULL) AS job;
END
$$;
