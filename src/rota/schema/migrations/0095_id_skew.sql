-- Lets a listing by age skip the ended jobs of other times.

ALTER TABLE :"schema".rollup
    ADD COLUMN measured_before timestamptz NOT NULL DEFAULT '-infinity',
    ADD COLUMN id_skew_s double precision NOT NULL DEFAULT 0;
