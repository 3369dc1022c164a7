-- Request one run of a schedule. at is the run's due time, truncated to seconds, and each due time runs only once.
-- decision is requested (a worker will start it) or run (delivery_id identifies the job).
CREATE OR REPLACE FUNCTION {schema}.run_schedule(schedule text, at timestamptz DEFAULT NULL,
                                                 environment text DEFAULT NULL)
RETURNS TABLE (decision text, delivery_id text) LANGUAGE plpgsql ROWS 1 AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := {schema}.clock_us();
  due_us bigint := floor(coalesce(extract(epoch FROM run_schedule.at), now_us / 1000000))::bigint * 1000000;
BEGIN
  PERFORM {schema}.check_environment(run_schedule.environment);
  IF NOT EXISTS (SELECT 1 FROM {schema}.job_schedule s WHERE s.name = run_schedule.schedule) THEN
    PERFORM {schema}.bad_input('there is no such schedule', 'check the name, or start a worker that defines it');
  ELSIF due_us > now_us THEN
    PERFORM {schema}.bad_input('at must not be in the future', 'pass a past time, or omit at to run now');
  END IF;
  INSERT INTO {schema}.job_occurrence AS o (schedule, due_at, decision, decided_at, actor)
  VALUES (run_schedule.schedule, due_us, 'requested', now_us, {schema}.producer())
  ON CONFLICT (schedule, due_at) DO UPDATE
  SET decision = excluded.decision, decided_at = excluded.decided_at, actor = excluded.actor
  WHERE o.decision NOT IN ('run', 'requested');
  RETURN QUERY
  SELECT o.decision, {schema}.to_text('dlv', i.delivery_id)
  FROM {schema}.job_occurrence o LEFT JOIN {schema}.identity i ON i.seq = o.seq
  WHERE o.schedule = run_schedule.schedule AND o.due_at = due_us;
END
$$;
