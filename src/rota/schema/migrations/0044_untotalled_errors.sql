-- Lets the rollup keep error_totals current.

CREATE INDEX error_counts_untotalled ON :"schema".error_counts (fingerprint) WHERE NOT totalled;
