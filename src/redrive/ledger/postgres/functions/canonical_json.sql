-- Canonical JSON, byte-identical to domain/payload.py so that hashes match: keys sorted by code point, no whitespace,
-- minimal escaping, and floats formatted as in Python. The type is json, because jsonb cannot store U+0000 and does not
-- distinguish 1 from 1.0 as Python does.

-- Format a float with the fewest digits that round-trip to the same double. PostgreSQL's output is sometimes longer,
-- because it never prints a decimal exactly halfway between two doubles, such as 1e23.
CREATE OR REPLACE FUNCTION {schema}.canonical_float(token text, what text) RETURNS text LANGUAGE plpgsql
SET extra_float_digits = 1 AS $$
DECLARE
  sign   text := CASE WHEN left(token, 1) = '-' THEN '-' ELSE '' END;
  number float8;
  shown  text;
  digits text;
  power  numeric;
  shift  integer;                          -- the number equals 0.digits * 10^shift
BEGIN
  BEGIN
    number := abs(token::float8);
  EXCEPTION WHEN numeric_value_out_of_range THEN
    -- Distinguish underflow from overflow by the position of the first significant digit.
    SELECT ltrim(m[1], '0'), coalesce(m[2], ''), coalesce(m[3], '0')::numeric INTO shown, digits, power
    FROM regexp_match(token, '^-?([0-9]+)(?:[.]([0-9]+))?(?:[eE]([-+]?[0-9]+))?$') AS m;
    IF power + (CASE shown WHEN '' THEN length(ltrim(digits, '0')) - length(digits) ELSE length(shown) END) < 0 THEN
      RETURN sign || '0.0';
    END IF;
    PERFORM {schema}.bad_input(what || ' contains a number that is not finite as a double', 'pass it as a string');
  END;
  IF number = 0 THEN
    RETURN sign || '0.0';
  END IF;
  shown := number::text;
  -- From 1e40 up, no 17-digit decimal is exactly halfway: the required power of five does not fit in a double.
  IF number < 1e40 AND length(ltrim(translate(split_part(shown, 'e', 1), '.', ''), '0')) > 15 THEN
    IF number::numeric::float8 = number THEN    -- the cast to numeric keeps 15 digits
      shown := number::numeric::text;
    ELSE
      digits := rtrim(ltrim(translate(split_part(shown, 'e', 1), '.', ''), '0'), '0');
      IF length(digits) = 17 AND shown ~ 'e' THEN
        digits := (digits::numeric / 10)::numeric(17, 0)::text;
        digits := left(digits, 1) || '.' || substr(digits, 2) || 'e' || split_part(shown, 'e', 2);
        IF digits::float8 = number THEN
          shown := digits;
        END IF;
      END IF;
    END IF;
  END IF;
  digits := split_part(shown, 'e', 1);
  shift := length(split_part(digits, '.', 1)) + coalesce(nullif(split_part(shown, 'e', 2), '')::integer, 0);
  digits := translate(digits, '.', '');
  shift := shift - (length(digits) - length(ltrim(digits, '0')));
  digits := rtrim(ltrim(digits, '0'), '0');
  IF shift BETWEEN -3 AND 16 THEN
    RETURN sign || CASE
      WHEN shift <= 0 THEN '0.' || repeat('0', -shift) || digits
      WHEN shift >= length(digits) THEN rpad(digits, shift, '0') || '.0'
      ELSE left(digits, shift) || '.' || substr(digits, shift + 1) END;
  END IF;
  RETURN sign || left(digits, 1) || CASE WHEN length(digits) > 1 THEN '.' || substr(digits, 2) ELSE '' END
    || 'e' || CASE WHEN shift > 0 THEN '+' ELSE '-' END
    || lpad(abs(shift - 1)::text, greatest(2, length(abs(shift - 1)::text)), '0');
END
$$;

-- Canonicalize one value at the given nesting depth. hidden is the placeholder for U+0000, which text cannot store.
-- unique_keys rejects duplicate keys.
CREATE OR REPLACE FUNCTION {schema}.canonical_value(value json, depth integer, hidden text, unique_keys boolean,
                                                    what text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  token  text := {schema}.bare(value);
  slash  text := chr(92);
  result text;
  keys   bigint;
  names  bigint;
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      RETURN CASE WHEN strpos(token, slash) = 0 THEN token ELSE to_json(token::json #>> '{}')::text END;
    WHEN 't', 'f', 'n' THEN
      RETURN token;
    WHEN '{', '[' THEN
      IF depth >= 64 THEN
        PERFORM {schema}.bad_input(what || ' is nested deeper than 64 levels', 'flatten it, or send a reference to it');
      END IF;
      -- Handle simple scalars inline, because a function call for each would dominate the cost.
      IF left(token, 1) = '[' THEN
        SELECT string_agg(CASE WHEN strpos(v, slash) = 0 AND v ~ '^("|t|f|n|[1-9][0-9]{0,99}$)' THEN v
                               ELSE {schema}.canonical_value(v::json, depth + 1, hidden, unique_keys, what) END,
                          ',' ORDER BY n)
        INTO result
        FROM json_array_elements(value) WITH ORDINALITY AS a(j, n), LATERAL (SELECT {schema}.bare(j)) AS b(v);
        RETURN '[' || coalesce(result, '') || ']';
      END IF;
      SELECT string_agg(to_json(k)::text || ':' ||
                        CASE WHEN strpos(v, slash) = 0 AND v ~ '^("|t|f|n|[1-9][0-9]{0,99}$)' THEN v
                             ELSE {schema}.canonical_value(v::json, depth + 1, hidden, unique_keys, what) END,
                        ',' ORDER BY decode(replace(replace(k, slash, slash || slash), hidden, slash || '000'),
                                            'escape')),
             count(*), count(DISTINCT k COLLATE "C")
      INTO result, keys, names
      FROM json_each(value) AS e(k, j), LATERAL (SELECT {schema}.bare(j)) AS b(v);
      IF names < keys AND unique_keys THEN
        PERFORM {schema}.bad_input(what || ' contains an object with a duplicate key',
                                   'remove the duplicate: JSON parsers disagree on which value to keep');
      END IF;
      RETURN '{' || coalesce(result, '') || '}';
    ELSE
      IF token ~ '[.eE]' THEN
        result := {schema}.canonical_float(token, what);
        -- Keep the text of a number whose digits a double would change.
        RETURN CASE btrim(replace(split_part(result, 'e', 1), '.', ''), '-0')
                 WHEN btrim(replace(split_part(lower(token), 'e', 1), '.', ''), '-0') THEN result ELSE token END;
      END IF;
      -- 8192 bits.
      IF length(token) > 2466 AND length(ltrim(token, '-')) > 2466 THEN
        PERFORM {schema}.bad_input(what || ' contains an integer with too many digits', 'pass it as a string');
      END IF;
      RETURN CASE token WHEN '-0' THEN '0' ELSE token END;
  END CASE;
END
$$;

-- Replace U+0000 escapes, which the json functions reject, with a placeholder. Return the result and the placeholder.
-- The placeholder is the text's own SHA-256, so it cannot occur in the text.
CREATE OR REPLACE FUNCTION {schema}.without_nul(value json, what text, OUT safe json, OUT hidden text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  slash text := chr(92);
  plain text := value::text;
BEGIN
  safe := value;
  hidden := '';
  IF strpos(plain, slash || 'u') = 0 THEN
    RETURN;
  END IF;
  -- From here on every backslash begins an escape.
  plain := replace(plain, slash || slash, slash || 'u005c');
  IF plain ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', slash) THEN
    PERFORM {schema}.bad_input(what || ' contains a lone surrogate, which is invalid Unicode', 'send valid Unicode');
  END IF;
  IF strpos(plain, slash || 'u0000') > 0 THEN
    hidden := encode(sha256({schema}.utf8(plain)), 'hex');
    safe := replace(plain, slash || 'u0000', hidden)::json;
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.canonical_json(value json, what text DEFAULT 'the payload',
                                                   unique_keys boolean DEFAULT true)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  safe   json;
  hidden text;
  result text;
BEGIN
  IF value IS NULL THEN
    RETURN 'null';
  END IF;
  SELECT w.safe, w.hidden INTO safe, hidden FROM {schema}.without_nul(value, what) AS w;
  result := {schema}.canonical_value(safe, 0, hidden, unique_keys, what);
  RETURN CASE hidden WHEN '' THEN result ELSE replace(result, hidden, chr(92) || 'u0000') END;
END
$$;
