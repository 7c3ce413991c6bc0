-- A run that waits in its worker's memory is notified when one of its steps can continue.
-- oldest program: 23

ALTER TABLE :"schema".steps
    ADD COLUMN watched_epoch bigint;  -- the last run that has waited for this step in memory

-- Notifies the workers of a signal, message, wake-up or ended join for which a run waits in memory. watch_steps.sql
-- writes the same row, so one of the two sees the other.
CREATE FUNCTION :"schema".announce_step() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify(:'channel', '?' || NEW.job_id);
    RETURN NULL;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".announce_step() TO PUBLIC;

CREATE TRIGGER announce_step AFTER UPDATE OF state, due_at ON :"schema".steps FOR EACH ROW
    WHEN (OLD.watched_epoch > coalesce(OLD.suspended_epoch, 0) AND OLD.state = 'waiting'
          AND (NEW.type = 'wait' AND NEW.state = 'done' OR NEW.due_at < coalesce(OLD.due_at, 'infinity')))
    EXECUTE FUNCTION :"schema".announce_step();
