-- What publish() and publish_many() return.
CREATE TYPE {schema}.publication AS (event_id text, decided text, deliveries text[]);
CREATE TYPE {schema}.numbered_publication AS (n integer, event_id text, decided text, deliveries text[]);
