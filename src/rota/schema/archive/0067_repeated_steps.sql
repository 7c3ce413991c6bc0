-- A manual retry notes the finished steps that it clears, so that a workspace can undo their commands.
-- oldest program: 23

-- Each is the step's epoch, a colon and its name. The steps that Again clears are not listed, and keep their files.
ALTER TABLE :"schema".step_generations ADD COLUMN repeated text[];

-- Like clear_steps, for a manual retry: the messages that the steps have received become unread again.
CREATE OR REPLACE FUNCTION :"schema".repeat_steps(of_job uuid, from_number integer)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    finished text[] := ARRAY(
        SELECT s.epoch || ':' || s.name FROM :"schema".steps AS s
        WHERE s.job_id = of_job AND s.number >= from_number AND s.type = 'step' AND s.state = 'done');
BEGIN
    UPDATE :"schema".steps AS s SET turn = NULL
    WHERE s.job_id = of_job AND s.number >= from_number AND s.message_number IS NOT NULL;
    PERFORM :"schema".clear_steps(of_job, from_number);
    UPDATE :"schema".step_generations AS g SET repeated = g.repeated || finished
    WHERE g.job_id = of_job AND cardinality(finished) > 0;
END
$$;
