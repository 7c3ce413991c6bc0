-- Deletes a batch of old nonces, expired rejections and pool secrets, pairing codes that expired a day ago, and
-- replicas that have not registered for a day. Also deletes the runners of replicas that have been silent for 10 minutes,
-- and those that have left. It also forgets the unserved sessions whose calling jobs have ended.
-- Parameters: $1 nonce retention in seconds float8, $2 limit of nonces integer, $3 now timestamptz or null.
-- Rows: one: removed (the number of deleted nonces).
-- Locks: the deleted rows.
-- Index: runner_nonces_seen, runner_jobs_unserved, open_jobs_pkey.
WITH clock AS MATERIALIZED (
    SELECT coalesce($3::timestamptz, now()) AS now
), nonces AS (
    DELETE FROM :"schema".runner_nonces AS n
    WHERE n.ctid = ANY (ARRAY(SELECT o.ctid FROM :"schema".runner_nonces AS o
                              WHERE o.seen_at < (SELECT clock.now FROM clock) - make_interval(secs => $1) LIMIT $2))
    RETURNING 1
), codes AS (
    DELETE FROM :"schema".pairing_codes AS c WHERE c.expires_at < (SELECT clock.now FROM clock) - interval '1 day'
), rejections AS (
    DELETE FROM :"schema".runner_rejections AS x WHERE x.until < (SELECT clock.now FROM clock)
), credentials AS (
    DELETE FROM :"schema".pool_credentials AS p WHERE p.expires_at < (SELECT clock.now FROM clock)
), runners AS (
    DELETE FROM :"schema".runner_connections WHERE runner_id IN (
        SELECT c.runner_id FROM :"schema".runner_connections AS c
        WHERE NOT EXISTS (SELECT FROM :"schema".gateways AS g CROSS JOIN clock
                          WHERE g.instance = c.gateway_instance AND g.seen_at > clock.now - interval '10 minutes')
          AND :may_return(c, (SELECT clock.now FROM clock)) IS NOT TRUE
        FOR UPDATE SKIP LOCKED)
), unserved AS (
    UPDATE :"schema".runner_jobs SET unserved_at = NULL WHERE job_id = ANY (ARRAY(
        SELECT r.job_id FROM :"schema".runner_jobs AS r
        WHERE r.unserved_at IS NOT NULL AND (SELECT true FROM :"schema".open_jobs WHERE id = r.execution_job) IS NULL
        FOR UPDATE SKIP LOCKED))
), replicas AS (
    DELETE FROM :"schema".gateways AS g WHERE g.seen_at < (SELECT clock.now FROM clock) - interval '1 day'
)
SELECT count(*) AS removed FROM nonces
