-- Prices the runner jobs that were stored without a price, at the default rates that have applied to them.

WITH requested AS (
    SELECT j.id, j.place, j.kind,
           least(coalesce(jsonb_path_query_first(
               j.payload, 'strict $.requested.durationSec ? (@ > 0)', silent => true)::numeric, 0), 86400) AS seconds,
           least(coalesce(jsonb_path_query_first(
               j.payload, 'strict $.requested.width ? (@ > 0)', silent => true)::numeric, 0), 268435456) AS width,
           least(coalesce(jsonb_path_query_first(
               j.payload, 'strict $.requested.height ? (@ > 0)', silent => true)::numeric, 0), 268435456) AS height
    FROM :"schema".runner_jobs AS r
    JOIN (SELECT id, place, kind, payload FROM :"schema".open_jobs
          UNION ALL
          SELECT id, place, kind, payload FROM :"schema".ended_jobs) AS j ON j.id = r.job_id
    WHERE r.price IS NULL
), sized AS (
    SELECT *, coalesce(nullif(least(trunc(width * height), 268435456), 0), 1920 * 1080) AS pixels FROM requested
), priced AS (
    SELECT *, CASE WHEN place = 'OrgRunner' THEN 0
                   ELSE CASE kind WHEN 'remotion.workspace-session' THEN 5 ELSE 1 END + seconds * pixels / (60 * 1920 * 1080)
              END AS exact
    FROM sized
)
UPDATE :"schema".runner_jobs AS r
SET units = jsonb_build_object('jobs', 1, 'seconds', p.seconds, 'pixels', p.pixels),
    price = round(p.exact, 4) - CASE WHEN p.exact * 10000 % 2 = 0.5 THEN 0.0001 ELSE 0 END  -- A tie goes to the even digit.
FROM priced AS p WHERE r.job_id = p.id;
