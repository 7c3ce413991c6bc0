-- Reads the facts that older releases stored only in the text of an error. No other code decides by such a text, and
-- callers use these functions only for a row that lacks the fact. The patterns are the messages of those releases, so
-- they stay as they are when a message is reworded.

-- The step of `of_job` whose StepFailed the error quotes. That message has the name as a Python literal, with each run
-- of whitespace reduced to one space.
CREATE FUNCTION :"schema".older_failed_step(of_job uuid, error text) RETURNS text LANGUAGE plpgsql STABLE AS $function$
DECLARE
    escapes constant text := $$(\\[nrt]|[\\\s'])+$$;
    named   constant text := regexp_replace(substring(error, $$[Ss]tep ["'](.*?)["'] failed$$), escapes, ' ', 'g');
BEGIN
    RETURN (SELECT s.name FROM :"schema".steps AS s
            WHERE named IS NOT NULL AND s.job_id = of_job AND regexp_replace(s.name, escapes, ' ', 'g') = named
            ORDER BY s.state = 'failed' DESC, s.number LIMIT 1);
END
$function$;

-- Why a run or a try ended with this error: an EndReason, or `dependency` for a job that Rota has cancelled.
CREATE FUNCTION :"schema".older_end_reason(error text) RETURNS text LANGUAGE sql IMMUTABLE AS $function$
    SELECT CASE WHEN error LIKE 'No runner%took this%' THEN 'no_runner'
                WHEN starts_with(error, 'It was to run after ') THEN 'dependency'
                WHEN error ~ $$^Step ["']$$ THEN 'step_failed'
                ELSE 'other' END
$function$;

-- Classifies a failure of which only the error text is known: that of a runner's job, or one stored by Rota 0.1.0.
-- Quoted text, and words with a digit, an @ or a slash, are ignored.
CREATE FUNCTION :"schema".classify_error(kind text, error text, OUT error_class text, OUT fingerprint text)
    LANGUAGE plpgsql STABLE PARALLEL SAFE AS $function$
DECLARE
    cause text := '';
BEGIN
    IF error LIKE 'The lease ran out%' THEN
        error_class := 'LeaseExpired';
    ELSE
        IF error LIKE '%:%)' THEN
            error_class := substring(left(error, 200) FROM '^[A-Z][A-Za-z0-9_]*(?=: | \()');
        END IF;
        cause := regexp_replace(left(error, 1000), ' ''[^'']*''|"[^"]*"', ' #', 'g');
        cause := left(regexp_replace(cause, '([ ,]*[!-~]*[0-9@/#][!-~]*)+', ' #', 'g'), 200);
    END IF;
    fingerprint := :"schema".fingerprint(kind, error_class, cause);
END
$function$;
