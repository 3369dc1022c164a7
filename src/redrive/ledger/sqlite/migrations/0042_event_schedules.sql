-- Tenants' schedules that publish an event. Their handler is webhook.

ALTER TABLE tenant_schedule ADD COLUMN event_type TEXT;
ALTER TABLE tenant_schedule ADD COLUMN destination TEXT;  -- a name or an ID
ALTER TABLE tenant_schedule ADD COLUMN payload_version INTEGER;
