-- Signals and messages have notes too. A migration of their own locks fewer tables at once.

ALTER TABLE :"schema".pending_signals ADD COLUMN notes text;
ALTER TABLE :"schema".pending_messages ADD COLUMN notes text;
ALTER TABLE :"schema".messages ADD COLUMN notes text;
