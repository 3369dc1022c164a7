-- Escapes in JSON text. Backslashes are written as chr(92), so that the code does not depend on
-- standard_conforming_strings.

-- Replace escaped backslashes with U+0001 and escaped quotes with U+0002, which JSON text cannot contain. In the result,
-- every backslash begins an escape, and every quote begins or ends a string.
CREATE OR REPLACE FUNCTION {schema}.mask_escapes(source text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT replace(replace(source, chr(92) || chr(92), chr(1)), chr(92) || '"', chr(2))
$$;

CREATE OR REPLACE FUNCTION {schema}.unmask_escapes(masked text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT replace(replace(masked, chr(1), chr(92) || chr(92)), chr(2), chr(92) || '"')
$$;

-- Prepare JSON text for the json functions, which reject U+0000: write U+0000 as U+0001 followed by 0, and U+0001 as
-- U+0001 followed by 1. Reject lone surrogates.
CREATE OR REPLACE FUNCTION {schema}.hide_nul(source text, what text) RETURNS text
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
BEGIN
  IF strpos(source, chr(92) || 'u') = 0 THEN
    RETURN source;
  END IF;
  source := {schema}.mask_escapes(source);
  IF strpos(source, chr(92) || 'ud') + strpos(source, chr(92) || 'uD') > 0
     AND source COLLATE "C" ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', chr(92)) THEN
    PERFORM {schema}.bad_input(what || ' contains a lone surrogate, which is invalid Unicode', 'send valid Unicode');
  END IF;
  source := replace(replace(source, chr(92) || 'u0001', chr(92) || 'u00011'), chr(92) || 'u0000', chr(92) || 'u00010');
  RETURN {schema}.unmask_escapes(source);
END
$$;

-- Undo hide_nul.
CREATE OR REPLACE FUNCTION {schema}.restore_nul(source text) RETURNS text LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
BEGIN
  IF strpos(source, chr(92) || 'u0001') = 0 THEN
    RETURN source;
  END IF;
  source := {schema}.mask_escapes(source);
  source := replace(replace(source, chr(92) || 'u00010', chr(92) || 'u0000'), chr(92) || 'u00011', chr(92) || 'u0001');
  RETURN {schema}.unmask_escapes(source);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.mask_escapes, {schema}.unmask_escapes, {schema}.hide_nul, {schema}.restore_nul
  TO PUBLIC;   -- see submit.sql

-- Decode a quoted JSON string to bytes.
CREATE OR REPLACE FUNCTION {schema}.json_string_bytes(token text, what text DEFAULT 'the payload') RETURNS bytea
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
BEGIN
  token := {schema}.hide_nul(token, what);
  token := token::json #>> '{}';
  token := replace(token, chr(92), chr(92) || chr(92));
  RETURN decode(replace(replace(token, chr(1) || '0', chr(92) || '000'), chr(1) || '1', chr(1)), 'escape');
END
$$;
