-- Records what tells a failure of a machine from a failure of its input.
-- oldest program: 74
-- routines: f60c844750

ALTER TABLE :"schema".failing_machines ADD COLUMN refused_at timestamptz;
