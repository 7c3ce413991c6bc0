-- A key goes to a job that can start.
-- oldest program: 23

SELECT;
