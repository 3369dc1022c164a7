-- canonical_text has replaced these functions. Only other functions called them.

DROP FUNCTION IF EXISTS {schema}.canonical_value, {schema}.without_nul, {schema}.check_size;
