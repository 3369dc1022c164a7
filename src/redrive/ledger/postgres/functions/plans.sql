-- The cached query plans of the functions that workers call.

-- Discard this session's cached plans when the tables outgrow 16 pages. On a smaller table all indexes cost about the
-- same, so a plan made then may read a whole index for each row. The setting describes the backend's plan cache, so it
-- is also correct behind a pooler.
CREATE OR REPLACE FUNCTION {schema}.refresh_plans() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  size constant text := CASE WHEN pg_relation_size('{schema}.delivery_state') < 131072
                               OR pg_relation_size('{schema}.delivery') < 131072 THEN 'small' ELSE 'large' END;
  planned constant text := current_setting('redrive.plans_of_{schema}', true);
BEGIN
  IF planned IS DISTINCT FROM size THEN
    IF planned IS NOT NULL THEN
      DISCARD PLANS;
    END IF;
    PERFORM set_config('redrive.plans_of_{schema}', size, false);
  END IF;
END
$$;
