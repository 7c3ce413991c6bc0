-- Operators can see and pause queues.
-- oldest program: 23

SELECT;
