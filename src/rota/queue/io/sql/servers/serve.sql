-- Registers a worker with its kinds and running jobs, at its start and then every 15 seconds. Also deletes the stale
-- rows of workers that exited without unregistering.
-- Parameters: $holder text, $host text, $pid integer, $version text, $role text, $kinds jsonb
--   (with their limits), $running jsonb, $passes jsonb, $draining boolean, $limits jsonb (the fleet-wide ones, by
--   kind), $facts jsonb (see rota.queue.fleet.capacity_report), $declared jsonb (all kinds of its program; a trigger
--   copies them to declared_kinds), $settings jsonb (the shared ones), $uncompared_settings text[],
--   $origins jsonb or null (see rota.queue.fleet.origins),
--   $stale_s float8 (how long a row is kept without a refresh), $now timestamptz or null.
-- Rows: one: seen_at timestamptz, the database's clock.
-- Locks: the process's own row; the removed rows, FOR UPDATE SKIP LOCKED; if $declared is new, its rows of
--   declared_kinds.
-- Index: servers_pkey. Stale rows are found by a scan of the table, which has one row per worker.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, now()) AS now
), stale AS MATERIALIZED (
    SELECT s.holder FROM :"schema".servers AS s CROSS JOIN clock
    WHERE s.seen_at < clock.now - make_interval(secs => $stale_s) AND s.holder <> $holder
    FOR UPDATE OF s SKIP LOCKED
), passes AS (
    SELECT coalesce(jsonb_object_agg(p.key, p.value - 'expires_s'), '{}') AS plain,
           jsonb_object_agg(p.key, p.value -> 'expires_s') AS expiries
    FROM jsonb_each($passes::jsonb) AS p
), removed AS (
    DELETE FROM :"schema".servers AS s WHERE s.holder = ANY (ARRAY(SELECT stale.holder FROM stale))
)
INSERT INTO :"schema".servers AS s
    (holder, host, pid, version, role, kinds, running, passes, draining, limits, facts, declared,
     settings, uncompared_settings, pass_expiries, origins, program, started_at, seen_at)
SELECT $holder, $host, $pid, $version, $role, $kinds::jsonb, $running::jsonb, passes.plain, $draining,
       $limits::jsonb, $facts::jsonb, $declared::jsonb, $settings::jsonb, $uncompared_settings::text[], passes.expiries,
       $origins::jsonb, :program, clock.now, clock.now
FROM clock CROSS JOIN passes
ON CONFLICT (holder) DO UPDATE
    SET kinds = EXCLUDED.kinds, running = EXCLUDED.running, draining = EXCLUDED.draining, facts = EXCLUDED.facts,
        role = EXCLUDED.role, limits = EXCLUDED.limits, declared = EXCLUDED.declared, seen_at = EXCLUDED.seen_at
RETURNING s.seen_at
