-- The Node package's calls. They return invalid input as an error in JSON, and the package throws it. A raised error
-- would abort the caller's transaction, whose COMMIT would then roll back silently.
-- The JSON arguments arrive as text, because a cast in the caller's statement could fail too.

CREATE OR REPLACE FUNCTION {schema}.node_publish(items text, environment text DEFAULT NULL,
                                                 OUT outcome json, OUT error json)
LANGUAGE plpgsql AS $$
DECLARE
  hint text;
BEGIN
  -- warning() reads the events, which conflicts with other publishes at SERIALIZABLE.
  SELECT json_agg(json_build_object(
           'eventId', p.event_id, 'decided', p.decided, 'deliveries', p.deliveries, 'roomIn', p.room_in,
           'warning', CASE WHEN cardinality(p.deliveries) = 0 THEN {schema}.warning(p.event_id) END) ORDER BY p.n)
  INTO outcome FROM {schema}.publish_items(items::json, environment, bodies_in_base64 => true) AS p;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
  GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
  error := json_build_object('code', SQLSTATE, 'message', concat_ws('; ', SQLERRM, nullif(hint, '')));
END
$$;

CREATE OR REPLACE FUNCTION {schema}.node_cancel(tenant text, key text, reason text, environment text DEFAULT NULL,
                                                OUT outcome json, OUT error json)
LANGUAGE plpgsql AS $$
DECLARE
  hint text;
BEGIN
  SELECT to_json(c) INTO outcome
  FROM {schema}.cancel({schema}.text_of(tenant::json, 'tenant'), key::json, NULL,
                       {schema}.text_of(reason::json, 'reason'), environment) AS c;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
  GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
  error := json_build_object('code', SQLSTATE, 'message', concat_ws('; ', SQLERRM, nullif(hint, '')));
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.node_publish, {schema}.node_cancel TO PUBLIC;   -- see submit.sql
