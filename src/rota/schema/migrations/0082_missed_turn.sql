-- Records that a step was called by a branch which a failure had not reached.

ALTER TABLE :"schema".steps ADD COLUMN missed_turn bigint;
