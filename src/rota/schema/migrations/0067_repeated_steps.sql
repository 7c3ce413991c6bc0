-- Records the finished steps that a manual retry clears.

ALTER TABLE :"schema".step_generations ADD COLUMN repeated text[];
