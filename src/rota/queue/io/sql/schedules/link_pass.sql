-- Records the current name of a pass whose task has been renamed. schema/renamed_passes.sql has the rules.
-- Parameters: $1 name text, $2 current name text (null: it is no alias).
-- Rows: none.
-- Locks: the row of the pass, then that of the current name and its run.
-- Index: passes_pkey.
UPDATE :"schema".passes AS p SET renamed_to = $2::text WHERE p.name = $1
