-- The parent of a batch's follow-up, and a limit on the text of a payload.
-- oldest program: 23

ALTER TABLE :"schema".batches ADD COLUMN then_parent_id uuid;

-- Whether a job may be stored. If not, refuse_job raises the reason.
CREATE OR REPLACE FUNCTION :"schema".job_ok(
    kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamptz, delay_s double precision,
    max_tries integer, place text, dedupe_window_s double precision
) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE AS $function$
    SELECT kind IS NOT NULL AND length(kind) BETWEEN 1 AND 200
       AND payload IS NOT NULL AND pg_column_size(payload) <= 33554432
       -- Workers read the text, in which numbers have no exponents. 2,000 bytes of jsonb cannot grow to the limit.
       AND (pg_column_size(payload) <= 2000 AND pg_column_compression(payload) IS NULL
            OR octet_length(payload::text) <= 33554432)
       AND (dedupe_key IS NULL) = (dedupe_scope IS NULL)
       AND (dedupe_key IS NULL
            OR length(dedupe_key) BETWEEN 1 AND 500
               AND dedupe_scope IN ('open', 'queued', 'forever', 'throttle', 'replace', 'merge', 'debounce'))
       -- Python cannot read a time outside this range.
       AND (run_after IS NULL OR run_after >= '0001-01-01 00:00+00' AND run_after < '10000-01-01 00:00+00')
       AND (delay_s IS NULL OR delay_s BETWEEN 0 AND 3155760000)
       AND (max_tries IS NULL OR max_tries BETWEEN 1 AND 1000)
       AND (place IS NULL OR place IN ('worker', 'CloudPool', 'OrgRunner'))
       AND CASE WHEN dedupe_window_s IS NULL THEN dedupe_scope IS DISTINCT FROM 'throttle'
                ELSE coalesce(dedupe_scope IN ('throttle', 'debounce'), false)
                     AND dedupe_window_s > 0 AND dedupe_window_s <= 3155760000 END
$function$;

-- Raises the error for job `number` of an enqueue.
CREATE OR REPLACE FUNCTION :"schema".refuse_job(
    number bigint, kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamptz,
    delay_s double precision, max_tries integer, place text, dedupe_window_s double precision
) RETURNS void
    LANGUAGE plpgsql AS $function$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format('rota: job %s of this enqueue %s',
        number, CASE
            WHEN kind IS NULL OR length(kind) NOT BETWEEN 1 AND 200
                THEN 'has no usable kind: give a name of 1 to 200 characters'
            WHEN payload IS NULL
                THEN 'has no payload: give JSON, such as ''{}'''
            WHEN pg_column_size(payload) > 33554432 OR octet_length(payload::text) > 33554432
                THEN 'has a payload over 32 MiB: store the bytes elsewhere and enqueue their address'
            WHEN max_tries NOT BETWEEN 1 AND 1000
                THEN 'has a max_tries outside 1 to 1000'
            WHEN place NOT IN ('worker', 'CloudPool', 'OrgRunner')
                THEN 'has an unknown place: give worker, CloudPool or OrgRunner'
            WHEN run_after < '0001-01-01 00:00+00' OR run_after >= '10000-01-01 00:00+00'
                THEN 'has a run_after outside the years 1 to 9999'
            WHEN delay_s NOT BETWEEN 0 AND 3155760000
                THEN 'has a delay_s outside 0 to 3155760000 (a hundred years)'
            WHEN dedupe_scope NOT IN ('open', 'queued', 'forever', 'throttle', 'replace', 'merge', 'debounce')
                THEN 'has an unknown dedupe_scope: give open, queued, forever, throttle, replace, merge or debounce'
            WHEN dedupe_key IS NULL OR dedupe_scope IS NULL OR length(dedupe_key) NOT BETWEEN 1 AND 500
                THEN 'needs a dedupe_key of 1 to 500 characters together with a dedupe_scope'
            WHEN dedupe_window_s IS NULL
                THEN 'needs a dedupe_window_s: throttle adds at most one job in so many seconds'
            WHEN dedupe_scope NOT IN ('throttle', 'debounce')
                THEN 'has a dedupe_window_s, which only throttle and debounce know'
            ELSE 'has a dedupe_window_s outside 0 to 3155760000 (a hundred years)'
        END);
END
$function$;
