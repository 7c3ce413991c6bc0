-- The applied migrations. A new schema records all of them, although it runs none.

-- `begin` in io/postgres/migration_sql.py creates the table, with the columns number, name, applied_at and applied_by.
ALTER TABLE :"schema".migrations
    ADD COLUMN oldest_program integer,  -- the migration that a program must contain to run after this one
    ADD COLUMN checksums      text[],  -- of the views, triggers and grants, if the routines were applied with it
    ADD COLUMN grants_pending boolean,  -- inherit_grants has not applied its rules yet; null: it has
    ADD COLUMN checked_roles  oid[];  -- the roles to which its grant rules are never applied again
