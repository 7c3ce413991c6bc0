-- Finds the counted leases by their generation.

CREATE INDEX open_jobs_generation ON :"schema".open_jobs (kind, coalesce(lease_generation, 0))
    WHERE state = 'leased' AND counted;
DROP INDEX :"schema".open_jobs_counted;
