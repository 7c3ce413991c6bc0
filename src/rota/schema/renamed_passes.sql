-- The schedule of a renamed task has a row in `passes` for each name, which `renamed_to` links. At most one of them is
-- active, that is, not removed. It is the former name as long as a worker declares that, because all workers can run it.
-- The database decides this, because the workers with the former code know nothing of the new name.

-- Lets a pass become active by taking over the timing and the pause of its other name, whose queued run it cancels.
-- If that must wait, the write is skipped, and the workers repeat it with their next refresh.
CREATE FUNCTION :"schema".take_over_pass() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    other :"schema".passes;
    run   :"schema".open_jobs;
    ended :"schema".ended_jobs;
BEGIN
    IF TG_OP = 'INSERT' AND EXISTS (SELECT FROM :"schema".passes AS p WHERE p.name = NEW.name) THEN
        RETURN NEW;  -- It becomes an update.
    END IF;
    SELECT p.* INTO other FROM :"schema".passes AS p
    WHERE p.removed_at IS NULL AND p.name <> NEW.name
      AND coalesce(p.renamed_to, p.name) = coalesce(NEW.renamed_to, NEW.name)
    LIMIT 1 FOR UPDATE;
    IF NOT FOUND THEN
        RETURN NEW;
    ELSIF other.renamed_to IS NOT NULL AND EXISTS (
        SELECT FROM :"schema".servers AS s WHERE s.seen_at >= now() - interval '60 seconds' AND s.passes ? other.name
    ) THEN
        RETURN NULL;
    ELSIF TG_OP = 'UPDATE' AND OLD.removed_at IS NOT NULL AND NEW.missing_since IS NOT NULL THEN
        RETURN NULL;  -- The worker that marks it as missing has not seen its removal.
    END IF;

    -- Workers poll for pauses, so the pause gets there one refresh before a run that may be overdue.
    INSERT INTO :"schema".pauses AS own (scope, name, note, paused_by, paused_at, until)
    SELECT p.scope, NEW.name, p.note, p.paused_by, p.paused_at, p.until FROM :"schema".pauses AS p
    WHERE (p.scope, p.name) = ('kind', other.name) AND (p.until <= now()) IS NOT TRUE
    ON CONFLICT (scope, name) DO UPDATE
        SET (note, paused_by, paused_at, until) = (EXCLUDED.note, EXCLUDED.paused_by, EXCLUDED.paused_at, EXCLUDED.until)
        WHERE own.until <= now();
    IF FOUND THEN
        RETURN NULL;
    END IF;

    SELECT o.* INTO run FROM :"schema".open_jobs AS o
    WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || other.name FOR UPDATE;
    IF run.state = 'leased' OR run.tries > 0 OR (run.id IS NOT NULL AND other.extra)
       OR EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = run.id AND s.number IS NOT NULL) THEN
        RETURN NULL;
    END IF;

    DELETE FROM :"schema".pauses AS p WHERE (p.scope, p.name) = ('kind', other.name);

    UPDATE :"schema".passes AS p SET removed_at = now() WHERE p.name = other.name;
    IF run.id IS NULL THEN
        RETURN NEW;
    END IF;
    ended := jsonb_populate_record(ended, to_jsonb(run));
    ended.state := 'cancelled';
    ended.finished_at := statement_timestamp();
    ended.last_error := 'Its schedule continues as ' || NEW.name;
    WITH removed AS (DELETE FROM :"schema".open_jobs AS o WHERE o.id = run.id)
    INSERT INTO :"schema".ended_jobs SELECT ended.*;
    -- A pass that was active already has its own run. The next refresh applies a schedule that has changed as well.
    IF TG_OP = 'INSERT' OR OLD.removed_at IS NOT NULL THEN
        NEW.schedule := other.schedule;
        NEW.due_at := other.due_at;
    END IF;
    RETURN NEW;
END
$$;
CREATE TRIGGER take_over_new_pass BEFORE INSERT ON :"schema".passes FOR EACH ROW
    EXECUTE FUNCTION :"schema".take_over_pass();
CREATE TRIGGER take_over_pass BEFORE UPDATE ON :"schema".passes FOR EACH ROW
    WHEN (NEW.removed_at IS NULL AND (OLD.removed_at IS NOT NULL OR NEW.renamed_to IS DISTINCT FROM OLD.renamed_to))
    EXECUTE FUNCTION :"schema".take_over_pass();
