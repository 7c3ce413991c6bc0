-- Indexes and fills the columns of the previous migration.
-- routines: 9fbe07597a

INSERT INTO :"schema".retention_periods (setting, kind, keep_s, origin, since, seen_at)
SELECT p.setting, r.kind, p.keep_s, 'task', now(), now()
FROM :"schema".retention AS r
CROSS JOIN LATERAL (VALUES ('keep_days', r.keep_s), ('keep_failed_days', r.keep_failed_s)) AS p(setting, keep_s)
WHERE p.keep_s IS NOT NULL
UNION ALL
-- The settings by which this data has been kept are unknown, so the defaults must wait for them.
SELECT '', '', 0, 'upgrade', now(), now()
WHERE EXISTS (SELECT FROM :"schema".ended_jobs) OR EXISTS (SELECT FROM :"schema".webhook_event_deliveries)
   OR EXISTS (SELECT FROM :"schema".console_audit) OR EXISTS (SELECT FROM :"schema".runner_audit)
ON CONFLICT DO NOTHING;

-- routines: 9fbe07597a
