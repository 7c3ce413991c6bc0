-- Lets rota doctor name the settings in which workers differ.

ALTER TABLE :"schema".servers
    ADD COLUMN settings jsonb;
