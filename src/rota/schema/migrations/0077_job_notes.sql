-- Payloads and results have notes, which say what their JSON cannot.

ALTER TABLE :"schema".schedules ADD COLUMN payload_notes text;
ALTER TABLE :"schema".open_jobs ADD COLUMN payload_notes text, ADD COLUMN received_notes text;
ALTER TABLE :"schema".ended_jobs
    ADD COLUMN payload_notes text, ADD COLUMN received_notes text, ADD COLUMN result_notes text;
ALTER TABLE :"schema".dependencies ADD COLUMN result_notes text;
ALTER TABLE :"schema".pending_successes ADD COLUMN result_notes text;
