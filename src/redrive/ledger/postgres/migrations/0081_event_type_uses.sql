-- How each event type has been used, which keeps job types private. See ledger/tables/event_type_uses.py.

CREATE TABLE {schema}.event_type_use (
  event_type   text     NOT NULL,
  is_job       smallint NOT NULL,  -- 1 if an internal destination got the event, 0 if a tenant's destination did
  is_addressed smallint NOT NULL,  -- 1 if the event named its destination
  tenant       text     NOT NULL,  -- the first tenant that got the type; empty for all later ones, jobs and releases
  used_at      bigint   NOT NULL,  -- 0 for history and releases; in the key, so that first uses do not wait for each other
  PRIMARY KEY (event_type, is_job, is_addressed, tenant, used_at)
);

CREATE TRIGGER event_records_type_use AFTER INSERT ON {schema}.event REFERENCING NEW TABLE AS published
FOR EACH STATEMENT EXECUTE FUNCTION {schema}.record_type_use();

-- Events that named no destination and got no delivery.
CREATE INDEX event_unrouted ON {schema}.event (event_type, accepted_at) WHERE fan_out = 0 AND destination IS NULL;
