-- Operators can see and steer keys.
-- oldest program: 23

ALTER TABLE :"schema".servers
    ADD COLUMN handler_waits jsonb;  -- its running jobs that wait for other jobs, as an array of HandlerWait
