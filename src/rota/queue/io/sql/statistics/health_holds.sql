-- Finds what keeps vacuum from removing dead rows: old snapshots, open or prepared writes, and replication slots.
-- Parameters: none.
-- Rows, at most 5, oldest first: what text (session, standby, prepared or slot), name text (for a session, its process
--   id), detail text (user and activity), age bigint (in transactions), open_s float8 or null.
-- Locks: none.
-- Index: none; it reads system views.
SELECT held.what, held.name, held.detail, held.age, held.open_s
FROM (
    SELECT CASE WHEN a.backend_type = 'walsender' THEN 'standby' ELSE 'session' END AS what, a.pid::text AS name,
           concat_ws(', ', 'user ' || a.usename, nullif(a.application_name, ''), a.state,
                     nullif(left(a.query, 60), '')) AS detail,
           greatest(age(a.backend_xmin), age(a.backend_xid))::bigint AS age,
           extract(epoch FROM clock_timestamp() - a.xact_start)::double precision AS open_s
    FROM pg_stat_activity AS a
    -- Autovacuum has no user. PostgreSQL hides the type and the times of another user's process.
    -- Between its statements, a writer at READ COMMITTED has a transaction id and no snapshot.
    WHERE coalesce(a.backend_xmin, a.backend_xid) IS NOT NULL AND a.pid <> pg_backend_pid() AND a.usesysid IS NOT NULL
    UNION ALL
    SELECT 'prepared', p.gid, concat_ws(', ', 'of ' || p.owner, 'in ' || p.database), age(p.transaction)::bigint,
           extract(epoch FROM clock_timestamp() - p.prepared)::double precision
    FROM pg_prepared_xacts AS p
    UNION ALL
    SELECT 'slot', s.slot_name::text, CASE WHEN s.active THEN 'in use' ELSE 'not in use' END,
           greatest(age(s.xmin), age(s.catalog_xmin))::bigint, NULL
    FROM pg_replication_slots AS s
    WHERE s.xmin IS NOT NULL
) AS held
ORDER BY held.open_s DESC NULLS LAST, held.age DESC
LIMIT 5
