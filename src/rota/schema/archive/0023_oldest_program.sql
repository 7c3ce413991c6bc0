-- Each migration records the oldest program that can run on the schema after it. A program is identified by the number
-- of the last migration that it contains. Null means that no program without this migration can run.
--
-- Every migration from this one on states that number in a line like the next. Programs before 23 do not read it.
-- oldest program: 23

ALTER TABLE :"schema".migrations ADD COLUMN oldest_program integer;
