-- Internal destinations, whose tenant is empty, and channels.

ALTER TABLE event ADD COLUMN channels TEXT;  -- sorted, and separated by spaces

-- Events that named a destination and got no delivery.
CREATE INDEX event_unsent ON event (accepted_at) WHERE fan_out = 0 AND destination IS NOT NULL;
