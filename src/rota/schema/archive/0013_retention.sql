-- Retention finds ended jobs by a B-tree (ADR 0043). The summaries of a BRIN index never shrink: once the pages that
-- retention has emptied are filled again, each range spans all times, and each look reads the whole history.

-- First, for it takes the strongest lock: taking that later could meet a worker in a deadlock.
DROP INDEX :"schema".ended_jobs_finished;

-- Ends wait for the build. Who has a long history builds it beforehand, CONCURRENTLY; a build of that kind that was
-- broken off leaves an index that nothing uses.
DO $$
BEGIN
    IF EXISTS (SELECT FROM pg_index
               WHERE indexrelid = to_regclass(quote_ident(:'schema') || '.ended_jobs_age') AND NOT indisvalid) THEN
        DROP INDEX :"schema".ended_jobs_age;
    END IF;
END $$;
CREATE INDEX IF NOT EXISTS ended_jobs_age ON :"schema".ended_jobs (finished_at);

-- The same check with one constant, which each statement reads anew: for an end that is a commit of its own, this saves
-- what the index costs. NOT VALID spares a reading of all rows, which have passed it.
ALTER TABLE :"schema".ended_jobs
    DROP CONSTRAINT ended_jobs_state,
    ADD CONSTRAINT ended_jobs_state CHECK (state = ANY ('{done,failed,cancelled,expired}')) NOT VALID;
