-- Canonical JSON, byte-identical to domain/payload.py so that hashes match: keys sorted by code point, no whitespace,
-- minimal escaping, and floats formatted as in Python. The type is json, because jsonb cannot store U+0000 and does not
-- distinguish 1 from 1.0 as Python does.
--
-- The text is read once, in blocks and without recursion, so that memory does not grow with depth and an oversized
-- payload is refused at the limit. PostgreSQL's json functions would allocate memory for every value at every level.
-- Valid JSON has no control characters but whitespace, so the intermediate text uses these as marks:
--
--   1, 2   an escaped backslash and an escaped quote (see mask_escapes)
--   3      a comma outside a string
--   4 to 7 the brackets [ ] { } outside a string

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
    digits := split_part(translate(token, 'E', 'e'), 'e', 1);
    power := coalesce(nullif(substr(token, length(digits) + 2), ''), '0')::numeric;
    shift := length(split_part(digits, '.', 2));
    digits := digits || '1';    -- so that trailing zeros count
    IF power - shift + octet_length({schema}.significant_digits(digits)) <= 0 THEN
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

-- Canonicalize a JSON number.
CREATE OR REPLACE FUNCTION {schema}.canonical_number(token text, what text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  result text;
BEGIN
  IF translate(token, '.eE', '') <> token THEN
    result := {schema}.canonical_float(token, what);
    -- Keep the text of a number whose digits a double would change.
    IF result = token OR {schema}.significant_digits(result) = {schema}.significant_digits(token) THEN
      RETURN result;
    END IF;
  ELSIF length(replace(token, '-', '')) > 2466 THEN    -- 8192 bits
    PERFORM {schema}.bad_input(what || ' contains an integer with too many digits', 'pass it as a string');
  END IF;
  RETURN CASE token WHEN '-0' THEN '0' ELSE token END;
END
$$;

-- The result is bytea because trimming text allocates 12 bytes for each character.
CREATE OR REPLACE FUNCTION {schema}.significant_digits(number text) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
  SELECT btrim(decode(split_part(translate(number, 'E.', 'e'), 'e', 1), 'escape'), '-0')
$$;

-- Canonicalize the numbers in the text between two strings, which has no whitespace.
CREATE OR REPLACE FUNCTION {schema}.canonical_numbers(piece text, what text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  items  text[];
  item   text;
  scalar text;
BEGIN
  FOREACH item IN ARRAY string_to_array(piece, chr(3)) LOOP
    scalar := translate(item, ':' || chr(4) || chr(5) || chr(6) || chr(7), '');
    IF scalar NOT IN ('', 'true', 'false', 'null') THEN
      item := replace(item, scalar, {schema}.canonical_number(scalar, what));
    END IF;
    items := items || item;
  END LOOP;
  RETURN array_to_string(items, chr(3));
END
$$;

-- Decode the masked content of a string. U+0000 stays hidden, which preserves the order of strings.
CREATE OR REPLACE FUNCTION {schema}.decode_masked(content text, what text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF strpos(content, chr(92)) + strpos(content, chr(1)) + strpos(content, chr(2)) = 0 THEN
    RETURN content;
  END IF;
  content := {schema}.hide_nul('"' || {schema}.unmask_escapes(content) || '"', what);
  RETURN content::json #>> '{}';
END
$$;

-- Canonicalize all but the order of keys in a block, given as its masked text split at the quotes.
CREATE OR REPLACE FUNCTION {schema}.canonical_block(pieces text[], in_string boolean, what text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  piece   text;
  results text[];
BEGIN
  FOREACH piece IN ARRAY pieces LOOP
    IF NOT in_string THEN
      piece := translate(piece, ',[]{} ' || chr(9) || chr(10) || chr(13), chr(3) || chr(4) || chr(5) || chr(6) || chr(7));
      IF octet_length(piece) > 2466 OR octet_length(piece) > 1 AND piece COLLATE "C" ~ '[0-9][.eE]|-0' THEN
        piece := {schema}.canonical_numbers(piece, what);
      END IF;
    ELSIF strpos(piece, chr(92)) > 0 THEN
      piece := {schema}.restore_nul(to_json({schema}.decode_masked(piece, what))::text);
      piece := {schema}.mask_escapes(substr(piece, 2, length(piece) - 2));
    END IF;
    results := results || piece;
    in_string := NOT in_string;
  END LOOP;
  RETURN array_to_string(results, '"');
END
$$;

-- Return the end of a block's last piece if the next block may continue it: a scalar, an escape or a surrogate pair.
CREATE OR REPLACE FUNCTION {schema}.unfinished_token(piece text, in_string boolean) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF in_string THEN
    RETURN substring(right(piece, 11) FROM replace('(?:@@u[dD][89abAB]..)?(?:@@(?:u.{0,3})?)?$', '@', chr(92)));
  END IF;
  RETURN right(piece, length(substring(reverse(right(piece, 16384)) COLLATE "C" FROM '^[-+.0-9Ea-z]*')));
END
$$;

-- Sort an object's members, which are separated by marked commas. A custom plan would copy them several times.
CREATE OR REPLACE FUNCTION {schema}.sort_members(members text, unique_keys boolean, what text) RETURNS text
LANGUAGE plpgsql SET work_mem = '1MB' SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  has_duplicates boolean;
BEGIN
  SELECT string_agg(member, ',' ORDER BY {schema}.decode_masked(split_part(member, '"', 2), what) COLLATE "C"),
         count(DISTINCT split_part(member, '"', 2) COLLATE "C") < count(*)
  INTO members, has_duplicates
  FROM (SELECT unnest(string_to_array(members, chr(3)))) AS m (member);
  IF has_duplicates AND unique_keys THEN
    PERFORM {schema}.bad_input(what || ' contains an object with a duplicate key',
                               'remove the duplicate: JSON parsers disagree on which value to keep');
  END IF;
  RETURN members;
END
$$;

-- Canonicalize a value. unique_keys rejects duplicate keys. max_bytes, unless null, limits the result's size.
CREATE OR REPLACE FUNCTION {schema}.canonical_text(value json, what text, unique_keys boolean, max_bytes bigint)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  source       CONSTANT bytea := convert_to(coalesce(value::text, 'null'), 'UTF8');
  start        integer := 0;
  stop         integer;
  block        text;
  pieces       text[];
  in_string    boolean := false;  -- at the start of the block
  ends_inside  boolean;
  carried      text[] := '{}';    -- the start of a token that earlier blocks left unfinished
  size         bigint := 0;
  run          text;              -- a bracket, and the text up to the next one
  depth        integer := 0;
  is_object    boolean[];         -- by depth
  -- The output is chunks followed by buffer, because appending to a long text would copy all of it each time.
  buffer       text := '';
  chunks       text[] := '{}';
  chunk_count  integer := 0;
  outer_buffer text[];            -- by depth: buffer and chunk_count when the object began
  outer_count  integer[];
  members      text[];
BEGIN
  WHILE start < octet_length(source) LOOP
    stop := least(start + 8192, octet_length(source));
    WHILE stop < octet_length(source) AND get_byte(source, stop) BETWEEN 128 AND 191 LOOP    -- inside a character
      stop := stop + 1;
    END LOOP;
    block := convert_from(substr(source, start + 1, stop - start), 'UTF8');
    start := stop;
    carried := carried || block;
    CONTINUE WHEN stop < octet_length(source) AND NOT in_string AND {schema}.unfinished_token(block, false) = block;
    pieces := string_to_array({schema}.mask_escapes(array_to_string(carried, '')), '"');
    IF stop < octet_length(source) THEN
      ends_inside := in_string <> (cardinality(pieces) % 2 = 0);
      block := pieces[cardinality(pieces)];
      carried := ARRAY[{schema}.unfinished_token(block, ends_inside)];
      pieces[cardinality(pieces)] := left(block, length(block) - length(carried[1]));
    END IF;
    block := {schema}.canonical_block(pieces, in_string, what);
    in_string := ends_inside;
    size := size + octet_length({schema}.unmask_escapes(block));
    IF size > max_bytes THEN
      PERFORM {schema}.refuse_payload_size(size, what, stop < octet_length(source));
    END IF;

    -- Split before each bracket. The block no longer contains tabs.
    FOREACH run IN ARRAY string_to_array(replace(replace(replace(replace(block,
      chr(4), chr(9) || chr(4)), chr(5), chr(9) || chr(5)), chr(6), chr(9) || chr(6)), chr(7), chr(9) || chr(7)), chr(9))
    LOOP
      CONTINUE WHEN run = '';
      IF ascii(run) IN (4, 6) THEN
        depth := depth + 1;
        IF depth > 64 THEN
          PERFORM {schema}.bad_input(what || ' is nested deeper than 64 levels', 'flatten it, or send a reference to it');
        END IF;
        is_object[depth] := ascii(run) = 6;
        IF is_object[depth] THEN
          outer_buffer[depth] := buffer || '{';
          outer_count[depth] := chunk_count;
          buffer := '';
        ELSE
          buffer := buffer || '[';
        END IF;
        run := substr(run, 2);
      ELSIF ascii(run) = 5 THEN
        depth := depth - 1;
        run := ']' || substr(run, 2);
      ELSIF ascii(run) = 7 THEN
        IF chunk_count > outer_count[depth] THEN
          -- A slice would copy the whole array.
          FOR n IN outer_count[depth] + 1 .. chunk_count LOOP
            members := members || chunks[n];
            chunks[n] := NULL;
          END LOOP;
          buffer := array_to_string(members, '') || buffer;
          members := NULL;
          chunk_count := outer_count[depth];
        END IF;
        IF strpos(buffer, chr(3)) > 0 THEN
          buffer := {schema}.sort_members(buffer, unique_keys, what);
        END IF;
        buffer := outer_buffer[depth] || buffer;
        depth := depth - 1;
        run := '}' || substr(run, 2);
      END IF;
      -- An object's commas stay marked until its members are sorted.
      buffer := buffer || CASE WHEN is_object[depth] THEN run ELSE replace(run, chr(3), ',') END;
      IF octet_length(buffer) > 1000 THEN
        chunk_count := chunk_count + 1;
        chunks[chunk_count] := buffer;
        buffer := '';
      END IF;
    END LOOP;
  END LOOP;
  RETURN {schema}.unmask_escapes(array_to_string(chunks, '') || buffer);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.canonical_number, {schema}.significant_digits, {schema}.canonical_numbers,
  {schema}.decode_masked, {schema}.canonical_block, {schema}.unfinished_token, {schema}.sort_members,
  {schema}.canonical_text TO PUBLIC;   -- see submit.sql

CREATE OR REPLACE FUNCTION {schema}.canonical_json(value json, what text DEFAULT 'the payload',
                                                   unique_keys boolean DEFAULT true)
RETURNS text LANGUAGE sql AS $$
  SELECT {schema}.canonical_text(value, what, unique_keys, NULL)
$$;
