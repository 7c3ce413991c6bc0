-- The identity of a sanitized copy.
-- oldest program: 23

-- Empty, except after `rota sanitize`. A physical copy otherwise has the identity of its original, and its workers would
-- delete the original's workspace journals from a shared bucket.
CREATE TABLE :"schema".sanitized_copy (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid()
);
-- Every worker reads it, and it holds no secret.
GRANT SELECT ON :"schema".sanitized_copy TO PUBLIC;
