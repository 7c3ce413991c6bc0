-- Lets rota doctor name the settings in which workers differ.
-- oldest program: 23

ALTER TABLE :"schema".servers
    ADD COLUMN settings jsonb;  -- the shared ones that are not at their default: see rota.settings.shared
