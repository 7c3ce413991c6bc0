-- The limits that the public functions share with Python. tests/integration/queue/test_sql_limits.py compares the two.
--
-- They apply only to what a caller passes. Rota derives jobs from stored ones, such as an on_failure job or a batch's
-- callback, in statements that serve many jobs. Those must not fail for one, so they need only pass job_ok.

-- Why Python would refuse this JSON value for its depth or its numbers, or null. An integer may have 4,300 characters,
-- and a number with a fraction must fit a float.
CREATE FUNCTION :"schema".json_problem(value jsonb) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF value @? 'strict $.**{500} ? (@.type() == "array" || @.type() == "object")' THEN
        RETURN 'is nested over 500 levels deep';
    ELSIF value @? 'strict $.** ? (@ > 1e308 || @ < -1e308)' THEN
        IF EXISTS (SELECT FROM jsonb_path_query(value, 'strict $.** ? (@ > 1e308 || @ < -1e308)') AS n
                   WHERE CASE scale(n::numeric) WHEN 0 THEN length(n::text) > 4300
                                                ELSE abs(n::numeric) >= 2::numeric ^ 1024 - 2::numeric ^ 970 END) THEN
            RETURN 'has a number with too many digits, which must be sent as a string';
        END IF;
    END IF;
    RETURN NULL;
END
$$;

-- Whether a value has more than `bytes_max` bytes as JSON without spaces. jsonb writes numbers in full, so with
-- `as_exponents`, their rows of zeros do not count.
CREATE FUNCTION :"schema".exceeds_bytes(value jsonb, bytes_max integer, as_exponents boolean) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    written text;
BEGIN
    -- With exponents, the text has at most six characters for each byte of jsonb.
    IF as_exponents AND pg_column_size(value) <= bytes_max / 6 AND pg_column_compression(value) IS NULL THEN
        RETURN false;
    END IF;
    written := value;
    IF octet_length(written) > bytes_max THEN
        -- json_strip_nulls removes the spaces, and finds no null field to remove.
        written := json_strip_nulls(replace(written, ': null', ': true')::json);
    END IF;
    IF as_exponents AND octet_length(written) > bytes_max AND strpos(written, '00000') > 0 THEN
        RETURN octet_length(written) - bytes_max > (
            SELECT octet_length(unquoted) - octet_length(replace(unquoted, '00', ''))
            FROM regexp_replace(written, '"(?:[^"\\]|\\.)*"', '"', 'g') AS unquoted);
    END IF;
    RETURN octet_length(written) > bytes_max;
END
$$;

-- Raises an error if Python would refuse job `number` of an enqueue for a reason that job_ok and check_options lack.
CREATE FUNCTION :"schema".check_job(number bigint, payload jsonb, priority integer, tenant text, run_after timestamptz,
    trace text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    metadata text := CASE WHEN strpos(trace, chr(10)) > 0 THEN substr(trace, strpos(trace, chr(10)) + 1) END;
    problem  text;
BEGIN
    problem := CASE
        WHEN length(tenant) > 200 THEN 'has a tenant of more than 200 characters'
        WHEN priority < -2147483647 THEN 'has a priority below -2147483647'
        WHEN run_after NOT BETWEEN '0002-01-01 00:00+00' AND '9998-12-31 00:00+00'
            THEN 'has a run_after outside the years 2 to 9998'
        WHEN :"schema".exceeds_bytes(payload, 16777216, true)
            THEN 'has a payload over 16 MiB: store the bytes elsewhere and enqueue their address'
        ELSE 'has a payload that ' || :"schema".json_problem(payload) END;
    IF problem IS NULL AND metadata <> '' THEN
        problem := 'has metadata that ' || :"schema".metadata_problem(metadata);
    END IF;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: job %s of this enqueue %s', number, problem);
    END IF;
END
$$;

-- Why this text cannot be the second line of a job's `trace`, or null.
CREATE FUNCTION :"schema".metadata_problem(metadata text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF octet_length(metadata) > 8192 THEN
        RETURN 'is larger than 8 KiB';
    ELSIF jsonb_typeof(metadata::jsonb) <> 'object' THEN
        RETURN 'is not a JSON object';
    END IF;
    RETURN :"schema".json_problem(metadata::jsonb);
EXCEPTION WHEN data_exception THEN
    RETURN 'is not a JSON object';
END
$$;

-- Raises an error unless each of these numbers of elements is null or the number of jobs.
CREATE FUNCTION :"schema".check_lengths(jobs integer, VARIADIC lengths integer[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF coalesce(jobs, 0) <> ANY (lengths) THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: the arrays of this enqueue differ in length: give each one an element for every job, or leave it out';
    END IF;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".json_problem, :"schema".exceeds_bytes, :"schema".check_job, :"schema".metadata_problem,
    :"schema".check_lengths, :"schema".add_plain_job TO PUBLIC;

-- A job whose tenant is too long for the indexes of ended_jobs could never end, and would fail each statement that tries.
CREATE FUNCTION :"schema".shorten_tenant() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.tenant := :short_tenant(NEW.tenant);
    RETURN NEW;
END
$$;
CREATE TRIGGER shorten_tenant BEFORE INSERT ON :"schema".ended_jobs
    FOR EACH ROW WHEN (:is_too_long(NEW.tenant)) EXECUTE FUNCTION :"schema".shorten_tenant();
