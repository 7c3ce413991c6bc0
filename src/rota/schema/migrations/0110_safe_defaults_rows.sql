-- Indexes and fills the columns of the previous migration.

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


-- A key gets the tenant of its job, or of that job's kept outcome, which has no payload to compare.
UPDATE :"schema".forever_keys AS k
SET has_owner = true, tenant = j.tenant,
    shared_call = CASE WHEN j.payload IS NOT NULL AND (j.tenant IS NULL OR j.tenant_from IS NOT NULL)
                       THEN left(encode(sha256(convert_to(jsonb_build_array(j.kind, j.payload)::text, 'UTF8')), 'hex'), 32)::uuid END
FROM (SELECT id, kind, payload, tenant, tenant_from FROM :"schema".open_jobs WHERE dedupe_scope = 'forever'
      UNION ALL
      SELECT id, kind, payload, tenant, tenant_from FROM :"schema".ended_jobs WHERE dedupe_scope = 'forever'
      UNION ALL
      SELECT job_id, kind, NULL, tenant, NULL FROM :"schema".key_outcomes) AS j
WHERE j.id = k.job_id AND NOT k.has_owner;
UPDATE :"schema".throttle_keys AS k
SET has_owner = true, tenant = j.tenant,
    shared_call = CASE WHEN j.payload IS NOT NULL AND (j.tenant IS NULL OR j.tenant_from IS NOT NULL)
                       THEN left(encode(sha256(convert_to(jsonb_build_array(j.kind, j.payload)::text, 'UTF8')), 'hex'), 32)::uuid END
FROM (SELECT id, kind, payload, tenant, tenant_from FROM :"schema".open_jobs WHERE dedupe_scope = 'throttle'
      UNION ALL
      SELECT id, kind, payload, tenant, tenant_from FROM :"schema".ended_jobs WHERE dedupe_scope = 'throttle'
      UNION ALL
      SELECT job_id, kind, NULL, tenant, NULL FROM :"schema".key_outcomes) AS j
WHERE j.id = k.job_id AND NOT k.has_owner;
