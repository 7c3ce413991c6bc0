-- Lets a worker that polls for a frequent kind turn its notifications off.

ALTER TABLE :"schema".waiting
    ADD COLUMN muted text[],
    ADD COLUMN muted_until timestamptz;
