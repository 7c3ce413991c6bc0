-- Operators can see and steer keys.
-- oldest program: 23

SELECT;
