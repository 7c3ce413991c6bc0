-- Lets the rollup keep error_totals current.
-- oldest program: 23

CREATE INDEX error_counts_untotalled ON :"schema".error_counts (fingerprint) WHERE NOT totalled;

-- Adds up to `rows_max` unlocked rows of error_counts to error_totals, and returns whether there may be more. Only
-- roll_up calls it, under its lock. A totalled row gets the second 0, so that count_failure does not update it.
CREATE FUNCTION :"schema".total_errors(rows_max integer) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    more boolean;
BEGIN
    WITH added AS (
        UPDATE :"schema".error_counts AS c SET totalled = true, written_s = 0 WHERE c.ctid = ANY (ARRAY(
            SELECT free.ctid FROM :"schema".error_counts AS free WHERE NOT free.totalled
            LIMIT rows_max FOR UPDATE SKIP LOCKED))
        RETURNING c.tries, c.failed, c.first_seen_at, c.last_seen_at, c.tenant, c.kind, c.fingerprint
    ), replaced AS (
        DELETE FROM :"schema".error_totals AS t WHERE t.fingerprint = ANY (ARRAY(
            SELECT fingerprint FROM added
            UNION SELECT fingerprint FROM :"schema".error_totals WHERE last_seen_at IS NULL))
        RETURNING t.tries, t.failed, t.first_seen_at, t.last_seen_at, t.last_tenant, t.kind, t.fingerprint
    ), summed AS (
        INSERT INTO :"schema".error_totals (tries, failed, first_seen_at, last_seen_at, last_tenant, kind, fingerprint)
        SELECT sum(tries), sum(failed), min(first_seen_at), max(last_seen_at),
               (array_agg(tenant ORDER BY last_seen_at DESC NULLS LAST))[1], max(kind), fingerprint
        FROM (TABLE added UNION ALL TABLE replaced) AS part
        GROUP BY fingerprint HAVING sum(tries) <> 0 OR sum(failed) <> 0
    )
    SELECT count(*) = rows_max INTO more FROM added;
    RETURN more;
END
$function$;

CREATE OR REPLACE FUNCTION :"schema".roll_up(rows_max integer DEFAULT 200000) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
DECLARE
    watermark  regclass := ':"schema".rollup_watermark';
    now_s  bigint := floor(date_part('epoch', clock_timestamp()));
    r      :"schema".rollup;
    upto   timestamptz;
    more   boolean;
BEGIN
    -- A stricter isolation level would hide what the writers that it waits for have committed.
    IF current_setting('transaction_isolation') <> 'read committed' OR (rows_max > 0) IS NOT TRUE
       OR NOT pg_try_advisory_xact_lock('pg_class'::regclass::oid::integer, watermark::oid::integer) THEN
        RETURN false;
    END IF;
    -- TRUNCATE locks the two tables in this order.
    LOCK TABLE :"schema".ended_jobs IN ACCESS SHARE MODE;
    -- After the clock was set far back, every completion would be behind the watermark.
    DELETE FROM :"schema".rollup WHERE goal > to_timestamp(now_s + 3600);
    SELECT * FROM :"schema".rollup WHERE only_row FOR UPDATE INTO r;
    IF NOT FOUND THEN
        INSERT INTO :"schema".rollup DEFAULT VALUES RETURNING * INTO r;
        DELETE FROM :"schema".ended_counts;
        DELETE FROM :"schema".ended_series;
    END IF;

    IF r.counted_before >= r.goal THEN
        -- A second in the past, so that completions in flight seldom meet it.
        r.goal := greatest(r.goal, to_timestamp(now_s - 1));
        PERFORM setval(watermark, date_part('epoch', r.goal)::bigint);
        r.writers := :"schema".ended_jobs_writers();
    END IF;
    -- A job behind the watermark that these transactions add has no row in ended_changes, so they must end first. Most
    -- take milliseconds. For a longer one the rollup stays where it is, and a later call looks again.
    FOR attempt IN 1 .. 10 LOOP
        EXIT WHEN r.writers = '{}';
        PERFORM pg_sleep(0.005);
        r.writers := ARRAY(SELECT w FROM unnest(:"schema".ended_jobs_writers()) AS w
                           WHERE w = ANY (r.writers) OR w = 'prepared');
    END LOOP;

    upto := CASE WHEN r.writers <> '{}' THEN r.counted_before ELSE coalesce((
        SELECT e.finished_at FROM :"schema".ended_jobs AS e
        WHERE e.finished_at > r.counted_before AND e.finished_at < r.goal
        ORDER BY e.finished_at OFFSET rows_max LIMIT 1), r.goal) END;
    IF :"schema".add_to_rollup(r.counted_before, upto, rows_max) THEN
        r.counted_before := upto;
        more := r.writers = '{}' AND upto < r.goal;
    ELSE
        more := true;
    END IF;
    UPDATE :"schema".rollup
    SET counted_before = r.counted_before, goal = r.goal, writers = r.writers,
        rolled_at = CASE WHEN more THEN '-infinity' ELSE clock_timestamp() END
    WHERE only_row;
    -- Updating a row of error_counts costs about ten times as much as counting a job.
    RETURN :"schema".total_errors(rows_max / 10 + 1) OR more;
END
$function$;
