-- Change a setting until the transaction ends. RDS Proxy pins a client to one server connection if a statement calls
-- set_config, but not if a stored function does.
-- https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/rds-proxy-pinning.html
CREATE OR REPLACE FUNCTION {schema}.set_local(setting text, value text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN pg_catalog.set_config(setting, value, true);
END
$$;

-- Every role needs this function, also where default privileges withhold EXECUTE. It has only the caller's privileges.
GRANT EXECUTE ON FUNCTION {schema}.set_local TO PUBLIC;
