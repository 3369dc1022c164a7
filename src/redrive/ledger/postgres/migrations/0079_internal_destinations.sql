-- Internal destinations, whose tenant is empty. Older releases keep working until one is added. See ledger/features.py.

{record internal_destinations}

-- Events that named a destination and got no delivery.
CREATE INDEX event_unsent ON {schema}.event (accepted_at) WHERE fan_out = 0 AND destination IS NOT NULL;
