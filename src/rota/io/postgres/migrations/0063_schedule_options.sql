-- Stored schedules take the options of an enqueue.
-- oldest program: 23

SELECT;
