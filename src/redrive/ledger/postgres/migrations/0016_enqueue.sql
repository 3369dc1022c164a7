-- enqueue() and enqueue_many() return a column more (room_in), which only a new function can.
DROP FUNCTION IF EXISTS {schema}.enqueue(text, json, json, text, text, text, interval, timestamptz, integer, json, text);
DROP FUNCTION IF EXISTS {schema}.enqueue_many(json, text);
ALTER TYPE {schema}.publication ADD ATTRIBUTE room_in double precision;
ALTER TYPE {schema}.numbered_publication ADD ATTRIBUTE room_in double precision;
