-- Reads the retention of the previous release's live workers. The 60 seconds are LIVE_S of rota.queue.fleet.liveness.
-- Parameters: none.
-- Rows, for each of their kinds and for '': kind, its options keep_s and keep_failed_s, and the settings keep_days,
--   keep_failed_days and webhook_keep_days. Null means not set.
-- Locks: none.
-- Index: retention_pkey; this scans servers.
SELECT DISTINCT k.kind, r.keep_s, r.keep_failed_s,
       (s.settings ->> 'keep_days')::double precision AS keep_days,
       (s.settings ->> 'keep_failed_days')::double precision AS keep_failed_days,
       (s.settings ->> 'webhook_keep_days')::double precision AS webhook_keep_days
FROM :"schema".servers AS s
CROSS JOIN LATERAL (SELECT '' UNION ALL SELECT jsonb_object_keys(s.declared)) AS k(kind)
LEFT JOIN :"schema".retention AS r ON r.kind = k.kind
WHERE s.program < CAST(:program AS integer) AND s.seen_at > now() - interval '60 seconds'
