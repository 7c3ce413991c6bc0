-- Stores the identity of a sanitized copy.

CREATE TABLE :"schema".sanitized_copy (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid()
);
GRANT SELECT ON :"schema".sanitized_copy TO PUBLIC;
