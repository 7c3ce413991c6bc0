-- Operators can see and steer keys.

-- Before the jobs of a limit key get a new rate, lets its recorded starts count only for the new window.
CREATE FUNCTION :"schema".shorten_key_window(of_key text, window_s double precision, clock timestamptz) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    shift interval := (SELECT make_interval(secs => min(o.key_rate_s) - window_s)
                       FROM :"schema".open_jobs AS o WHERE o.limit_key = of_key);
BEGIN
    -- An admission merges and deletes these rows.
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' admission', 0));
    UPDATE :"schema".key_holds AS h
    SET until = greatest(least(h.until - shift, clock + make_interval(secs => window_s)), clock)
    WHERE h.key = of_key AND h.type = 'limit' AND h.reason = 'started' AND shift IS NOT NULL
      AND h.until > clock + make_interval(secs => CASE WHEN shift > '0' THEN 0 ELSE window_s END);
END
$$;
