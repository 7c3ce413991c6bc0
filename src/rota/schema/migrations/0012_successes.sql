-- Leaves room in the primary key for the entry that a claim adds.

ALTER INDEX :"schema".open_jobs_pkey SET (fillfactor = 45);
