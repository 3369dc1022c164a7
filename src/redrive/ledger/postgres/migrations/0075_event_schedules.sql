-- Tenants' schedules that publish an event. Their handler is webhook.

ALTER TABLE {schema}.tenant_schedule ADD COLUMN event_type text;
ALTER TABLE {schema}.tenant_schedule ADD COLUMN destination text;  -- a name or an ID
ALTER TABLE {schema}.tenant_schedule ADD COLUMN payload_version integer;
