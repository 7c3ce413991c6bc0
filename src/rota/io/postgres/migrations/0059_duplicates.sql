-- What a duplicate does to the job that stands in for it.
-- oldest program: 23

SELECT;
