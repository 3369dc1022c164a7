-- The public SQL API (docs/reference/sql.md): enqueue or publish from any language with one SELECT in your transaction.
-- Invalid input raises SQLSTATE 22023. A conflict or a refusal raises too, because a caller may ignore the result.
-- Functions that pass a payload through several queries use generic plans, because each custom plan would copy it.

-- Enqueue one job. decided is created, or duplicate if the job already exists.
CREATE OR REPLACE FUNCTION {schema}.enqueue(handler text, payload json DEFAULT NULL, key json DEFAULT NULL,
                                            tenant text DEFAULT 'default', scope text DEFAULT NULL,
                                            destination text DEFAULT '', delay interval DEFAULT NULL,
                                            at timestamptz DEFAULT NULL, priority integer DEFAULT 2,
                                            policy json DEFAULT NULL, environment text DEFAULT NULL)
RETURNS TABLE (delivery_id text, decided text, room_in double precision) LANGUAGE plpgsql ROWS 1 AS $$
DECLARE
  job record;
BEGIN
  job := {schema}.delivery_of(handler, payload, key, tenant, scope, destination, delay, at, priority, policy, '');
  RETURN QUERY
  SELECT {schema}.to_text('dlv', job.id),
         {schema}.require_accepted(a.decided, {schema}.room_of(a.info), 1, format('job %s with key %s', handler, key)),
         NULL::double precision
  FROM {schema}.accept(environment, '[' || job.kind || ']', '{1}', '{1}', json_build_array(job.key_shown)::text,
    job.id, job.hash, job.body, ARRAY[octet_length(job.body)],
    CASE WHEN job.spec IS NULL THEN '{}' ELSE json_build_object(job.policy_version, job.spec)::text END,
    'sql', {schema}.producer(),
    {schema}.wake()) AS a;
END
$$;

-- Enqueue a batch, given as an array of objects whose fields are enqueue()'s arguments. An item that is invalid,
-- in conflict or refused fails the whole call. delay is seconds or an interval string. at must include a time zone.
CREATE OR REPLACE FUNCTION {schema}.enqueue_many(items json, environment text DEFAULT NULL)
RETURNS TABLE (n integer, delivery_id text, decided text, room_in double precision) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  batch record;
BEGIN
  WITH job AS MATERIALIZED (
    SELECT b.n, d.*
    FROM {schema}.batch_of(items, '{handler, payload, key, tenant, scope, destination, delay, at, priority, policy}')
           AS b,
         LATERAL {schema}.delivery_of(
           {schema}.text_of({schema}.member_of(b.members, b.vals, 'handler'), b.place || 'handler'),
           {schema}.member_of(b.members, b.vals, 'payload'),
           {schema}.member_of(b.members, b.vals, 'key'),
           {schema}.text_of(coalesce({schema}.member_of(b.members, b.vals, 'tenant'), '"default"'), b.place || 'tenant'),
           {schema}.text_of({schema}.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           {schema}.text_of({schema}.member_of(b.members, b.vals, 'destination'), b.place || 'destination'),
           {schema}.interval_of({schema}.member_of(b.members, b.vals, 'delay'), b.place || 'delay'),
           {schema}.instant_of({schema}.member_of(b.members, b.vals, 'at'), b.place || 'at'),
           {schema}.priority_of({schema}.member_of(b.members, b.vals, 'priority'), b.place),
           {schema}.member_of(b.members, b.vals, 'policy'), b.place) AS d
  ), kinds AS MATERIALIZED (
    SELECT j.kind, row_number() OVER (ORDER BY min(j.n))::integer AS k FROM job AS j GROUP BY j.kind
  ), sized AS (
    SELECT j.*, k.k, sum(octet_length(j.body)) OVER (ORDER BY j.n)::integer AS stop
    FROM job AS j JOIN kinds AS k USING (kind)
  )
  SELECT (SELECT '[' || string_agg(k.kind, ',' ORDER BY k.k) || ']' FROM kinds AS k) AS kinds,
         array_agg(s.k ORDER BY s.n) AS kind, array_agg(s.n ORDER BY s.n) AS calls,
         json_agg(s.key_shown ORDER BY s.n)::text AS keys,
         string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.body, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends,
         coalesce((SELECT json_object_agg(p.policy_version, p.spec)
                   FROM (SELECT DISTINCT j.policy_version, j.spec FROM job AS j WHERE j.spec IS NOT NULL) AS p),
                  '{}')::text AS policies
  INTO batch FROM sized AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT a.ord, {schema}.to_text('dlv', substr(batch.id_bytes, 16 * a.ord - 15, 16)),
           {schema}.require_accepted(a.decided, {schema}.room_of(a.info), a.ord, 'item ' || a.ord), NULL::double precision
    FROM {schema}.accept(environment, batch.kinds, batch.kind, batch.calls, batch.keys, batch.id_bytes, batch.hashes,
                         batch.bodies, batch.ends, batch.policies, 'sql', {schema}.producer(),
                         {schema}.wake()) AS a
    ORDER BY a.ord;
  END IF;
END
$$;

-- Publish an event to each of the tenant's destinations that subscribes to its type, or only to destination.
-- A duplicate returns the deliveries of the first publish. decided has the same values as in enqueue().
CREATE OR REPLACE FUNCTION {schema}.publish(event_type text, payload json DEFAULT NULL, event_id json DEFAULT NULL,
                                            tenant text DEFAULT 'default', scope text DEFAULT NULL,
                                            content_type text DEFAULT 'application/json',
                                            occurred_at timestamptz DEFAULT NULL, environment text DEFAULT NULL,
                                            body bytea DEFAULT NULL, delay interval DEFAULT NULL,
                                            at timestamptz DEFAULT NULL, version integer DEFAULT NULL,
                                            destination text DEFAULT NULL, sequence text DEFAULT NULL,
                                            on_dead text DEFAULT NULL, channels text[] DEFAULT NULL,
                                            priority integer DEFAULT NULL, if_pending text DEFAULT NULL,
                                            debounce interval DEFAULT NULL, max_wait interval DEFAULT NULL)
RETURNS SETOF {schema}.publication LANGUAGE plpgsql ROWS 1
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  event record;
BEGIN
  event := {schema}.event_of(event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, '');
  event.head := {schema}.with_event_options(event.head, delay, at, to_json(version), destination, '');
  event.head := {schema}.with_sequence(event.head, to_json(sequence), on_dead, '');
  event.head := {schema}.with_channels(event.head, to_json(channels), '');
  event.head := {schema}.with_job_options(event.head, to_json(priority), if_pending, debounce, max_wait,
                                          num_nonnulls(delay, at) > 0, '');
  RETURN QUERY
  SELECT {schema}.to_text('evt', p.event_id),
         {schema}.require_accepted(p.decided, {schema}.room_of(p.info), 1,
                                   format('event %s with ID %s', event_type, publish.event_id)),
         {schema}.delivery_texts(p.delivery_ids), {schema}.room_of(p.info)
  FROM {schema}.publish_or_merge(environment, '[' || event.head || ']', event.id, event.hash, event.bytes,
                                 ARRAY[octet_length(event.bytes)], '{1}') AS p;
END
$$;

-- Publish a batch, given as an array of objects whose fields are publish()'s arguments. body is a string.
CREATE OR REPLACE FUNCTION {schema}.publish_many(items json, environment text DEFAULT NULL)
RETURNS SETOF {schema}.numbered_publication LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan AS $$
BEGIN
  RETURN QUERY
  SELECT p.n, p.event_id, {schema}.require_accepted(p.decided, p.room_in, p.n, 'item ' || p.n), p.deliveries, p.room_in
  FROM {schema}.publish_items(items, environment, bodies_in_base64 => false) AS p;
END
$$;

-- Return decided, or raise if it is conflict or refused.
CREATE OR REPLACE FUNCTION {schema}.require_accepted(decided text, room_in double precision, n integer, subject text)
RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  IF decided = 'conflict' THEN
    RAISE EXCEPTION 'redrive: % conflicts with earlier work that has the same key', subject
    USING ERRCODE = 'RD100', DETAIL = json_build_object('n', n), HINT = 'nothing was added; use a new key for changed work';
  ELSIF decided = 'refused' THEN
    RAISE EXCEPTION 'redrive: % exceeds a queue depth limit', subject
    USING ERRCODE = 'RD101', DETAIL = json_build_object('n', n, 'retry_after', room_in),
          HINT = 'nothing was added; retry later, add fewer items at once, or raise the limit';
  END IF;
  RETURN decided;
END
$$;

-- Publish a batch, and return conflict or refused in decided instead of raising.
CREATE OR REPLACE FUNCTION {schema}.publish_items(items json, environment text, bodies_in_base64 boolean)
RETURNS SETOF {schema}.numbered_publication LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  batch record;
BEGIN
  SELECT '[' || string_agg(s.head, ',' ORDER BY s.n) || ']' AS heads, array_agg(s.n ORDER BY s.n) AS calls,
         string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.bytes, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends
  INTO batch
  FROM (
    SELECT b.n, e.id, e.hash, e.bytes, sum(octet_length(e.bytes)) OVER (ORDER BY b.n)::integer AS stop,
           {schema}.with_job_options(
             {schema}.with_sequence(
               {schema}.with_event_options(
                 {schema}.with_channels(e.head, {schema}.member_of(b.members, b.vals, 'channels'), b.place),
                 t.delay, t.at, {schema}.member_of(b.members, b.vals, 'version'),
                 {schema}.text_of({schema}.member_of(b.members, b.vals, 'destination'), b.place || 'destination'),
                 b.place),
               {schema}.member_of(b.members, b.vals, 'sequence'),
               {schema}.text_of({schema}.member_of(b.members, b.vals, 'on_dead'), b.place || 'on_dead'), b.place),
             {schema}.member_of(b.members, b.vals, 'priority'),
             {schema}.text_of({schema}.member_of(b.members, b.vals, 'if_pending'), b.place || 'if_pending'),
             {schema}.interval_of({schema}.member_of(b.members, b.vals, 'debounce'), b.place || 'debounce'),
             {schema}.interval_of({schema}.member_of(b.members, b.vals, 'max_wait'), b.place || 'max_wait'),
             num_nonnulls(t.delay, t.at) > 0, b.place) AS head
    FROM {schema}.batch_of(
           items,
           '{event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, delay, at, version, destination,
             sequence, on_dead, channels, priority, if_pending, debounce, max_wait}')
           AS b,
         LATERAL (SELECT {schema}.interval_of({schema}.member_of(b.members, b.vals, 'delay'), b.place || 'delay'),
                         {schema}.instant_of({schema}.member_of(b.members, b.vals, 'at'), b.place || 'at')
                  OFFSET 0) AS t (delay, at),
         LATERAL {schema}.event_of(
           {schema}.text_of({schema}.member_of(b.members, b.vals, 'event_type'), b.place || 'event_type'),
           {schema}.member_of(b.members, b.vals, 'payload'),
           {schema}.member_of(b.members, b.vals, 'event_id'),
           {schema}.text_of(coalesce({schema}.member_of(b.members, b.vals, 'tenant'), '"default"'), b.place || 'tenant'),
           {schema}.text_of({schema}.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           coalesce({schema}.text_of({schema}.member_of(b.members, b.vals, 'content_type'), b.place || 'content_type'),
                    'application/json'),
           {schema}.instant_of({schema}.member_of(b.members, b.vals, 'occurred_at'), b.place || 'occurred_at'),
           CASE WHEN bodies_in_base64 THEN decode({schema}.member_of(b.members, b.vals, 'body') #>> '{}', 'base64')
                ELSE {schema}.bytes_of({schema}.member_of(b.members, b.vals, 'body'), b.place || 'body') END,
           b.place) AS e
  ) AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT p.ord, {schema}.to_text('evt', p.event_id), p.decided,
           {schema}.delivery_texts(p.delivery_ids), {schema}.room_of(p.info)
    FROM {schema}.publish_or_merge(environment, batch.heads, batch.id_bytes, batch.hashes, batch.bodies, batch.ends,
                                   batch.calls) AS p
    ORDER BY p.ord;
  END IF;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.require_accepted, {schema}.publish_items TO PUBLIC;   -- see submit.sql

-- Call publish_events for the SQL API, and add the new deliveries to the sequences that their heads name.
CREATE OR REPLACE FUNCTION {schema}.publish_in_order(env text, heads text, ids bytea, hashes bytea, payloads bytea,
                                                     ends int[], calls int[])
RETURNS TABLE (ord int, decided text, delivery_ids bytea[], info text) LANGUAGE plpgsql AS $$
DECLARE
  parsed    constant jsonb := CASE WHEN strpos(heads, '"ordering"') > 0 THEN heads END;
  seqs      bigint[];
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  FOR ord, decided, delivery_ids, info, seqs IN
    SELECT p.ord, p.decided, p.delivery_ids, p.info, p.seqs
    FROM {schema}.publish_events(env, heads, ids, hashes, payloads, ends, calls, 'sql', {schema}.producer(), {schema}.wake()) p
  LOOP
    IF decided = 'created' AND seqs <> '{}' AND parsed -> (ord - 1) ? 'ordering' THEN
      new_seqs := new_seqs || seqs;
      orderings := orderings || array_fill(parsed -> (ord - 1) -> 'ordering', ARRAY[cardinality(seqs)]);
    END IF;
    RETURN NEXT;
  END LOOP;
  PERFORM {schema}.enrol_new(new_seqs, orderings);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.publish_in_order TO PUBLIC;   -- see submit.sql

CREATE OR REPLACE FUNCTION {schema}.delivery_texts(ids bytea[]) RETURNS text[] LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN ARRAY(SELECT {schema}.to_text('dlv', u.id) FROM unnest(ids) WITH ORDINALITY AS u(id, o) ORDER BY u.o);
END
$$;

-- Extract the suggested retry delay, in seconds, from the info column of accept or publish_events.
CREATE OR REPLACE FUNCTION {schema}.room_of(info text) RETURNS double precision LANGUAGE sql IMMUTABLE STRICT AS $$
  SELECT (info::json ->> 'room_us')::double precision / 1000000
$$;

-- Identify the caller for the record of duplicate enqueues.
CREATE OR REPLACE FUNCTION {schema}.producer() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(current_setting('application_name'), ''), host(inet_client_addr()), 'local')
$$;

-- Return the mode for accept and publish_events: notify workers on commit if the setting redrive.notify is on.
CREATE OR REPLACE FUNCTION {schema}.wake() RETURNS integer LANGUAGE sql STABLE AS $$
  SELECT CASE WHEN current_setting('redrive.notify', true) = 'on' THEN 2 ELSE 0 END
$$;
