-- Records what tells a failure of a machine from a failure of its input.

ALTER TABLE :"schema".failing_machines ADD COLUMN refused_at timestamptz;
ALTER TABLE :"schema".runner_jobs ADD COLUMN refusing_builds text[], ADD COLUMN rerun boolean, ADD COLUMN interrupted_op text;
ALTER TABLE :"schema".runner_connections ADD COLUMN build text, ADD COLUMN stopped_at timestamptz;
ALTER TABLE :"schema".machine_failures ADD COLUMN blamed boolean NOT NULL DEFAULT true;
