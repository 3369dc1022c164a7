-- Generated from the migrations by `make schema`. Do not edit or run this file: `redrive init` creates a ledger.
-- docs/schema.md explains the numeric states.

CREATE TABLE alert_group (
  name text NOT NULL,
  notice text,
  notice_seq bigint,
  tracker text,
  CONSTRAINT alert_group_pkey PRIMARY KEY (name)
);

CREATE TABLE attempt (
  seq bigint NOT NULL,
  fence bigint NOT NULL,
  started_at bigint NOT NULL,
  ended_at bigint NOT NULL,
  duration bigint NOT NULL,
  retry_after bigint,
  next_at bigint,
  generation integer NOT NULL,
  number integer NOT NULL,
  worker integer,
  status integer,
  deferrals integer NOT NULL DEFAULT 0,
  flags integer NOT NULL DEFAULT 0,
  outcome text NOT NULL,
  category text NOT NULL,
  excerpt text,
  location text,
  message text,
  stack bigint,
  CONSTRAINT attempt_number_check CHECK (number >= 1),
  CONSTRAINT attempt_pkey PRIMARY KEY (seq, fence)
);

CREATE INDEX attempt_by_stack ON attempt USING btree (stack)
  WHERE stack IS NOT NULL;

CREATE TRIGGER attempt_no_delete BEFORE DELETE ON attempt
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('attempt is append-only');

CREATE TRIGGER attempt_no_truncate BEFORE TRUNCATE ON attempt
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('attempt is never emptied');

CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text OR new.excerpt IS NOT NULL OR new.message IS NOT NULL AND new.message IS DISTINCT FROM old.message OR (to_jsonb(new.*) - 'excerpt'::text - 'message'::text) <> (to_jsonb(old.*) - 'excerpt'::text - 'message'::text)) EXECUTE FUNCTION refuse('attempt is append-only');

CREATE TABLE audit (
  audit bigint NOT NULL,
  at bigint NOT NULL,
  actor text NOT NULL,
  action text NOT NULL,
  target text NOT NULL,
  reason text,
  before text,
  after text,
  digest bytea NOT NULL,
  role text,
  source text,
  tenant text,
  reason_code text,
  CONSTRAINT audit_pkey PRIMARY KEY (audit)
);

CREATE INDEX audit_by_target ON audit USING btree (target, audit);

CREATE INDEX audit_by_tenant ON audit USING btree (tenant, audit);

CREATE TRIGGER audit_no_delete BEFORE DELETE ON audit
  FOR EACH ROW EXECUTE FUNCTION refuse('audit is append-only');

CREATE TRIGGER audit_no_truncate BEFORE TRUNCATE ON audit
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('audit is never emptied');

CREATE TRIGGER audit_no_update BEFORE UPDATE ON audit
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text OR new.audit IS DISTINCT FROM old.audit OR new.at IS DISTINCT FROM old.at OR new.action IS DISTINCT FROM old.action OR new.role IS DISTINCT FROM old.role OR new.source IS DISTINCT FROM old.source OR new.digest IS DISTINCT FROM old.digest OR
        CASE
            WHEN old.tenant IS NULL THEN new.actor IS DISTINCT FROM old.actor OR new.target IS DISTINCT FROM old.target OR new.reason IS DISTINCT FROM old.reason OR new.before IS DISTINCT FROM old.before OR new.after IS DISTINCT FROM old.after
            ELSE old.tenant = ''::text OR new.actor <> '[erased]'::text OR new.target <> '[erased]'::text OR COALESCE(new.reason, new.before, new.after) IS NOT NULL
        END) EXECUTE FUNCTION refuse('audit is append-only');

CREATE TABLE batch (
  batch bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  batch_id bytea NOT NULL,
  tenant text NOT NULL,
  key text,
  handler text,
  digest bytea NOT NULL,
  created_at bigint NOT NULL,
  completed_at bigint,
  succeeded_at bigint,
  cancelled_at bigint,
  cancelled_by text,
  cancel_reason text,
  closed_at bigint,
  counts text,
  purged_at bigint,
  CONSTRAINT batch_batch_id_check CHECK (length(batch_id) = 16),
  CONSTRAINT batch_batch_id_key UNIQUE (batch_id),
  CONSTRAINT batch_pkey PRIMARY KEY (batch)
);

CREATE INDEX batch_by_tenant ON batch USING btree (tenant, batch);

CREATE INDEX batch_closed ON batch USING btree (closed_at)
  WHERE closed_at IS NOT NULL;

CREATE INDEX batch_open ON batch USING btree (batch)
  WHERE closed_at IS NULL;

CREATE TABLE batch_callback (
  batch bigint NOT NULL,
  name text NOT NULL,
  handler text NOT NULL,
  request text,
  enqueued_at bigint,
  seq bigint,
  delivery_id bytea,
  CONSTRAINT batch_callback_name_check CHECK (name = ANY (ARRAY['on_success'::text, 'on_complete'::text])),
  CONSTRAINT batch_callback_pkey PRIMARY KEY (batch, name)
);

CREATE INDEX batch_callback_by_delivery ON batch_callback USING btree (seq);

CREATE INDEX batch_callback_by_time ON batch_callback USING btree (enqueued_at);

CREATE TABLE batch_member (
  batch bigint NOT NULL,
  member bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  seq bigint NOT NULL,
  delivery_id bytea NOT NULL,
  handler text NOT NULL,
  disposition smallint,
  value text,
  omitted text,
  is_shared smallint,
  CONSTRAINT batch_member_pkey PRIMARY KEY (batch, member),
  CONSTRAINT batch_member_seq_batch_key UNIQUE (seq, batch)
);

CREATE TABLE batch_watch (
  batch bigint NOT NULL,
  awaits smallint NOT NULL,
  seq bigint NOT NULL,
  armed_seq bigint,
  CONSTRAINT batch_watch_pkey PRIMARY KEY (batch)
);

CREATE INDEX batch_watch_armed ON batch_watch USING btree (armed_seq)
  WHERE armed_seq IS NOT NULL;

CREATE INDEX batch_watch_by_kind ON batch_watch USING btree (awaits);

CREATE INDEX batch_watch_unarmed ON batch_watch USING btree (seq)
  WHERE COALESCE(armed_seq, '-1'::integer::bigint) <> seq;

CREATE TABLE breaker_window (
  destination text NOT NULL,
  from_at bigint NOT NULL,
  succeeded integer NOT NULL,
  failed integer NOT NULL,
  evidence text,
  search_cursor text,
  searched_seq bigint,
  search_at bigint,
  healthy_at bigint,
  overloaded_until bigint,
  CONSTRAINT breaker_window_pkey PRIMARY KEY (destination)
) WITH (fillfactor=50);

CREATE TABLE celery_state (
  state bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  id bytea NOT NULL,
  kind text NOT NULL,
  part text NOT NULL,
  tenant text NOT NULL,
  seq bigint,
  status text NOT NULL,
  value text,
  updated_at bigint NOT NULL,
  CONSTRAINT celery_state_id_kind_part_key UNIQUE (id, kind, part),
  CONSTRAINT celery_state_pkey PRIMARY KEY (state)
);

CREATE INDEX celery_state_by_job ON celery_state USING btree (seq, updated_at);

CREATE INDEX celery_state_by_tenant ON celery_state USING btree (tenant);

CREATE TABLE dead_job_feed (
  destination text NOT NULL,
  subscribed_at bigint NOT NULL,
  announced_until bigint NOT NULL,
  CONSTRAINT dead_job_feed_pkey PRIMARY KEY (destination)
);

CREATE TABLE dead_letter (
  dead_letter bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  seq bigint NOT NULL,
  generation integer NOT NULL,
  attempts integer NOT NULL,
  first_at bigint,
  last_at bigint,
  policy_version bigint NOT NULL,
  died_at bigint NOT NULL,
  ambiguous smallint NOT NULL,
  state text NOT NULL DEFAULT 'open'::text,
  handler text NOT NULL,
  tenant text NOT NULL,
  scope text,
  destination text NOT NULL,
  cause text NOT NULL,
  category text NOT NULL,
  acknowledged_at bigint,
  mark text,
  CONSTRAINT dead_letter_pkey PRIMARY KEY (dead_letter),
  CONSTRAINT dead_letter_seq_generation_key UNIQUE (seq, generation),
  CONSTRAINT dead_letter_state_check CHECK (state = ANY (ARRAY['open'::text, 'redriven'::text, 'discarded'::text]))
);

CREATE INDEX dead_letter_acknowledged ON dead_letter USING btree (mark, died_at)
  WHERE state = 'open'::text AND acknowledged_at IS NOT NULL;

CREATE INDEX dead_letter_by_tenant ON dead_letter USING btree (tenant, dead_letter)
  WHERE state = 'open'::text;

CREATE INDEX dead_letter_open ON dead_letter USING btree (destination, cause, category, dead_letter)
  WHERE state = 'open'::text;

CREATE INDEX dead_letter_redriven ON dead_letter USING btree (dead_letter)
  WHERE state = 'redriven'::text;

CREATE INDEX dead_letter_unacknowledged ON dead_letter USING btree (died_at)
  WHERE state = 'open'::text AND acknowledged_at IS NULL;

CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON dead_letter
  FOR EACH ROW WHEN (new.state = 'discarded'::text) EXECUTE FUNCTION signal_batches();

CREATE TRIGGER dead_letter_celery AFTER UPDATE OF state ON dead_letter
  FOR EACH ROW WHEN (new.state = 'discarded'::text) EXECUTE FUNCTION queue_celery_cancellation();

CREATE TRIGGER dead_letter_erasure AFTER UPDATE OF state ON dead_letter
  FOR EACH ROW WHEN (new.state = 'discarded'::text) EXECUTE FUNCTION erase_sensitive();

CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON dead_letter
  FOR EACH ROW WHEN (new.seq IS DISTINCT FROM old.seq OR new.generation IS DISTINCT FROM old.generation OR new.cause IS DISTINCT FROM old.cause OR new.category IS DISTINCT FROM old.category OR new.attempts IS DISTINCT FROM old.attempts OR new.died_at IS DISTINCT FROM old.died_at OR new.first_at IS DISTINCT FROM old.first_at OR new.last_at IS DISTINCT FROM old.last_at OR new.tenant IS DISTINCT FROM old.tenant OR new.destination IS DISTINCT FROM old.destination OR new.handler IS DISTINCT FROM old.handler OR new.scope IS DISTINCT FROM old.scope OR new.ambiguous IS DISTINCT FROM old.ambiguous OR new.policy_version IS DISTINCT FROM old.policy_version OR old.state <> 'open'::text AND NOT (old.state = 'redriven'::text AND new.state = 'open'::text)) EXECUTE FUNCTION refuse('dead_letter is evidence; only its state changes, and closed is final');

CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON dead_letter
  FOR EACH ROW WHEN (old.state = 'open'::text OR current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('dead_letter is evidence');

CREATE TRIGGER dead_letter_no_truncate BEFORE TRUNCATE ON dead_letter
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('dead_letter is never emptied');

CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON dead_letter
  FOR EACH ROW WHEN (new.state = 'discarded'::text) EXECUTE FUNCTION order_left();

CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON dead_letter
  FOR EACH ROW WHEN (new.state = 'open'::text) EXECUTE FUNCTION reservation_restored();

CREATE TABLE delivery (
  seq bigint NOT NULL,
  event_seq bigint,
  policy_version bigint NOT NULL,
  deadline_at bigint NOT NULL,
  first_queued_at bigint NOT NULL,
  first_due_at bigint NOT NULL,
  max_attempts integer NOT NULL,
  envelope_version integer NOT NULL,
  first_hold smallint NOT NULL DEFAULT 0,
  delivery_id bytea NOT NULL,
  payload_hash bytea NOT NULL,
  handler text NOT NULL,
  tenant text NOT NULL,
  scope text,
  destination text NOT NULL,
  key text NOT NULL,
  content_type text NOT NULL,
  payload bytea,
  parent bytea,
  if_pending text,
  CONSTRAINT delivery_check CHECK ((event_seq IS NULL) <> (payload IS NULL)),
  CONSTRAINT delivery_pkey PRIMARY KEY (seq)
);

CREATE INDEX delivery_by_destination ON delivery USING btree (destination, seq);

CREATE INDEX delivery_by_event ON delivery USING btree (event_seq)
  WHERE event_seq IS NOT NULL;

CREATE INDEX delivery_by_tenant ON delivery USING btree (tenant, seq);

CREATE TRIGGER delivery_no_delete BEFORE DELETE ON delivery
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('delivery is insert-only');

CREATE TRIGGER delivery_no_truncate BEFORE TRUNCATE ON delivery
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('delivery is never emptied');

CREATE TRIGGER delivery_no_update BEFORE UPDATE ON delivery
  FOR EACH ROW WHEN (old.content_type !~~ 'application/vnd.redrive.encrypted%'::text OR COALESCE(length(old.payload), 0) = 0 OR (to_jsonb(new.*) - 'payload'::text) <> (to_jsonb(old.*) - 'payload'::text)) EXECUTE FUNCTION refuse('delivery is insert-only');

CREATE TABLE delivery_state (
  seq bigint NOT NULL,
  route bigint NOT NULL,
  flow bigint NOT NULL,
  deadline_at bigint NOT NULL,
  available_at bigint NOT NULL,
  fence bigint NOT NULL,
  leased_until bigint,
  started_at bigint,
  leased_by integer,
  generation integer NOT NULL,
  attempt integer NOT NULL,
  max_attempts integer NOT NULL,
  deferrals integer NOT NULL DEFAULT 0,
  own_faults integer NOT NULL DEFAULT 0,
  lane smallint NOT NULL,
  priority smallint NOT NULL,
  disposition smallint NOT NULL,
  hold smallint NOT NULL DEFAULT 0,
  ambiguous smallint NOT NULL DEFAULT 0,
  cancel_requested smallint NOT NULL DEFAULT 0,
  last_category text,
  share bigint NOT NULL DEFAULT 0,
  stage smallint NOT NULL DEFAULT 0,
  blocked_us bigint,
  blocked_at bigint,
  is_watched smallint,
  parked boolean,
  limited boolean,
  is_sensitive smallint,
  CONSTRAINT delivery_state_pkey PRIMARY KEY (seq),
  CONSTRAINT delivery_state_sound CHECK (is_sound_state(disposition, attempt, max_attempts, leased_by, leased_until, started_at, fence, generation, lane, priority, ambiguous, cancel_requested)) NOT VALID
) WITH (fillfactor=60, autovacuum_vacuum_scale_factor=0.02, autovacuum_vacuum_threshold=1000, autovacuum_analyze_scale_factor=0.05, autovacuum_vacuum_cost_delay=1);

CREATE INDEX delivery_state_aside ON delivery_state USING btree (route, share, flow)
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0);

CREATE INDEX delivery_state_claimable ON delivery_state USING btree (available_at)
  WHERE disposition = 0 AND hold = 0 AND (attempt + 0) < max_attempts AND parked IS NOT TRUE;

CREATE INDEX delivery_state_ends ON delivery_state USING btree ((
CASE
    WHEN disposition = 1 THEN leased_until
    ELSE deadline_at
END))
  WHERE disposition <= 1;

CREATE INDEX delivery_state_fair ON delivery_state USING btree (route, lane, share, flow, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 0;

CREATE INDEX delivery_state_held ON delivery_state USING btree (flow)
  WHERE hold <> 0;

CREATE INDEX delivery_state_parked ON delivery_state USING btree (route, lane, share, flow, priority, available_at, seq)
  WHERE disposition = 0 AND parked;

CREATE INDEX delivery_state_ready ON delivery_state USING btree (route, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0;

CREATE INDEX delivery_state_repeats ON delivery_state USING btree (route, lane, available_at, seq)
  WHERE (lane + 0) > 0 AND (disposition + 0) = 0 AND (hold + 0) = 0 AND (stage + 0) = 0;

CREATE INDEX delivery_state_scheduled ON delivery_state USING btree (available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND (stage + 0) = 1 AND parked IS NOT TRUE;

CREATE INDEX delivery_state_solo ON delivery_state USING btree (route, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 2;

CREATE INDEX delivery_state_watched ON delivery_state USING btree ((seq + 0))
  WHERE is_watched = 1 AND (disposition + 0) <= 1;

CREATE INDEX delivery_state_webhook_aside ON delivery_state USING btree (share)
  WHERE (route + 0) = '6719790070643480654'::bigint AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1;

CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON delivery_state REFERENCING OLD TABLE AS deleted
  FOR EACH STATEMENT EXECUTE FUNCTION keep_batch_outcomes();

CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON delivery_state
  FOR EACH ROW WHEN (new.is_watched IS NOT NULL AND new.disposition > 1 OR old.disposition = 4) EXECUTE FUNCTION signal_batches();

CREATE TRIGGER delivery_state_born BEFORE INSERT ON delivery_state
  FOR EACH ROW WHEN (new.disposition <> 0 OR new.attempt <> 0 OR new.fence <> 0 OR new.generation <> 0) EXECUTE FUNCTION refuse('a delivery is born waiting, with an untouched budget');

CREATE TRIGGER delivery_state_celery AFTER UPDATE OF disposition ON delivery_state
  FOR EACH ROW WHEN (new.disposition = 5) EXECUTE FUNCTION queue_celery_cancellation();

CREATE TRIGGER delivery_state_erasure AFTER UPDATE OF disposition ON delivery_state
  FOR EACH ROW WHEN (new.is_sensitive = 1 AND (new.disposition = ANY (ARRAY[2, 3, 5]))) EXECUTE FUNCTION erase_sensitive();

CREATE TRIGGER delivery_state_legal AFTER UPDATE ON delivery_state
  FOR EACH ROW WHEN (new.seq <> old.seq OR new.route <> old.route OR new.flow <> old.flow OR new.share <> old.share OR new.priority <> old.priority OR is_legal_change(old.disposition, new.disposition, old.generation, new.generation, old.attempt, new.attempt, old.max_attempts, new.max_attempts, old.fence, new.fence, old.deadline_at, new.deadline_at, old.leased_by, new.leased_by, old.hold, new.hold, old.available_at, old.blocked_at, new.started_at, new.last_category) IS NOT TRUE) EXECUTE FUNCTION refuse('illegal change of a delivery');

CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON delivery_state
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('a delivery is always in exactly one disposition');

CREATE TRIGGER delivery_state_no_live_delete BEFORE DELETE ON delivery_state
  FOR EACH ROW WHEN (old.disposition <= 1) EXECUTE FUNCTION refuse('a delivery is always in exactly one disposition');

CREATE TRIGGER delivery_state_no_truncate BEFORE TRUNCATE ON delivery_state
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('delivery_state is never emptied');

CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON delivery_state
  FOR EACH ROW WHEN (old.blocked_us IS NOT NULL) EXECUTE FUNCTION order_left();

CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON delivery_state
  FOR EACH ROW WHEN (new.blocked_us IS NOT NULL AND new.disposition <> 1 AND NOT new.blocked_at IS DISTINCT FROM old.blocked_at) EXECUTE FUNCTION order_changed();

CREATE TRIGGER delivery_state_parking AFTER UPDATE OF disposition, hold, available_at ON delivery_state
  FOR EACH ROW WHEN (new.parked IS NOT NULL OR old.limited AND old.disposition = 1) EXECUTE FUNCTION wake_for_delivery();

CREATE TRIGGER delivery_state_rescheduled AFTER UPDATE OF available_at ON delivery_state
  FOR EACH ROW WHEN (old.disposition = 0 AND new.disposition = 0 AND new.available_at < old.available_at) EXECUTE FUNCTION require_rescheduled();

CREATE TABLE destination (
  destination_id text NOT NULL,
  tenant text NOT NULL,
  name text NOT NULL,
  scope text,
  url text NOT NULL,
  enabled smallint NOT NULL,
  settings text NOT NULL,
  disabled_at bigint,
  disabled_why text,
  created_at bigint NOT NULL,
  updated_at bigint NOT NULL,
  policy_version bigint,
  max_attempts integer,
  max_age bigint,
  credential text,
  announced_at bigint,
  probe_at bigint,
  probe_seq bigint,
  disabled_code text,
  coded_why text,
  CONSTRAINT destination_enabled_check CHECK (enabled = ANY (ARRAY[0, 1])),
  CONSTRAINT destination_pkey PRIMARY KEY (destination_id),
  CONSTRAINT destination_tenant_name_key UNIQUE (tenant, name)
);

CREATE INDEX destination_by_name ON destination USING btree (name, tenant);

CREATE INDEX destination_in_order ON destination USING btree (tenant COLLATE "C", name COLLATE "C");

CREATE INDEX destination_staff_disabled ON destination USING btree (tenant)
  WHERE enabled = 0 AND strpos(name, '~'::text) = 0 AND strpos(settings, '"stored:secret-'::text) = 0;

CREATE INDEX destination_unusable ON destination USING btree (tenant)
  WHERE enabled = 0 OR settings !~~ '%"until":null%'::text AND settings ~~ '%"until":%'::text;

CREATE TRIGGER destination_credential_changed AFTER DELETE OR UPDATE OF credential ON destination
  FOR EACH ROW WHEN (old.credential IS NOT NULL) EXECUTE FUNCTION wake_for_scope();

CREATE TABLE endpoint_quota (
  tenant text NOT NULL,
  action text NOT NULL,
  full_at_ns bigint NOT NULL,
  CONSTRAINT endpoint_quota_pkey PRIMARY KEY (tenant, action)
);

CREATE TABLE endpoint_template (
  one smallint NOT NULL,
  spec text NOT NULL,
  CONSTRAINT endpoint_template_one_check CHECK (one = 1),
  CONSTRAINT endpoint_template_pkey PRIMARY KEY (one)
);

CREATE TABLE error_stack (
  stack bigint NOT NULL,
  seq bigint NOT NULL,
  used_at bigint NOT NULL,
  frames text NOT NULL,
  CONSTRAINT error_stack_pkey PRIMARY KEY (stack)
);

CREATE TABLE event (
  event_seq bigint NOT NULL,
  accepted_at bigint NOT NULL,
  occurred_at bigint,
  purged_at bigint,
  envelope_version integer NOT NULL,
  fan_out integer NOT NULL,
  event_id bytea NOT NULL,
  event_key text NOT NULL,
  event_type text NOT NULL,
  tenant text NOT NULL,
  scope text,
  content_type text NOT NULL,
  payload_hash bytea NOT NULL,
  payload bytea NOT NULL,
  destination text,
  payload_version integer,
  delayed_until bigint,
  channels text,
  CONSTRAINT event_event_id_check CHECK (length(event_id) = 16),
  CONSTRAINT event_event_id_key UNIQUE (event_id),
  CONSTRAINT event_pkey PRIMARY KEY (event_seq)
);

CREATE INDEX event_purged ON event USING btree (purged_at)
  WHERE purged_at IS NOT NULL;

CREATE INDEX event_unreferenced ON event USING btree (tenant, event_seq)
  WHERE fan_out = 0 OR (purged_at + 0) IS NOT NULL;

CREATE INDEX event_unrouted ON event USING btree (event_type, accepted_at)
  WHERE fan_out = 0 AND destination IS NULL;

CREATE INDEX event_unsent ON event USING btree (accepted_at)
  WHERE fan_out = 0 AND destination IS NOT NULL;

CREATE TRIGGER event_erasure AFTER INSERT ON event
  FOR EACH ROW WHEN (new.fan_out = 0 AND new.content_type ~~ 'application/vnd.redrive.encrypted%'::text) EXECUTE FUNCTION erase_sensitive();

CREATE TRIGGER event_no_delete BEFORE DELETE ON event
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('event is append-only');

CREATE TRIGGER event_no_early_delete BEFORE DELETE ON event
  FOR EACH ROW WHEN (old.purged_at IS NULL) EXECUTE FUNCTION refuse('event is append-only');

CREATE TRIGGER event_no_truncate BEFORE TRUNCATE ON event
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('event is never emptied');

CREATE TRIGGER event_no_update BEFORE UPDATE ON event
  FOR EACH ROW WHEN (NOT (old.purged_at IS NULL AND new.purged_at IS NOT NULL AND new.payload = '\x'::bytea AND new.event_seq = old.event_seq AND new.event_id = old.event_id AND new.event_type = old.event_type AND new.payload_hash = old.payload_hash AND new.fan_out = old.fan_out AND new.tenant = old.tenant AND NOT current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) AND NOT (old.content_type ~~ 'application/vnd.redrive.encrypted%'::text AND length(old.payload) > 0 AND (to_jsonb(new.*) - 'payload'::text) = (to_jsonb(old.*) - 'payload'::text))) EXECUTE FUNCTION refuse('event is append-only');

CREATE TRIGGER event_records_type_use AFTER INSERT ON event REFERENCING NEW TABLE AS published
  FOR EACH STATEMENT EXECUTE FUNCTION record_type_use();

CREATE TABLE event_schema (
  event_type text NOT NULL,
  schema text NOT NULL,
  updated_at bigint NOT NULL,
  CONSTRAINT event_schema_pkey PRIMARY KEY (event_type)
);

CREATE TABLE event_type_use (
  event_type text NOT NULL,
  is_job smallint NOT NULL,
  is_addressed smallint NOT NULL,
  tenant text NOT NULL,
  used_at bigint NOT NULL,
  CONSTRAINT event_type_use_pkey PRIMARY KEY (event_type, is_job, is_addressed, tenant, used_at)
);

CREATE TABLE expected_cause (
  mark text NOT NULL,
  tenant text,
  handler text NOT NULL,
  destination text,
  task text,
  category text NOT NULL,
  status integer,
  error text,
  location text,
  file_length integer NOT NULL,
  marked_at bigint NOT NULL,
  actor text NOT NULL,
  reason text NOT NULL,
  surges text NOT NULL DEFAULT '{}'::text,
  CONSTRAINT expected_cause_pkey PRIMARY KEY (mark)
);

CREATE INDEX expected_cause_by_handler ON expected_cause USING btree (handler, category, tenant);

CREATE TABLE failing_work (
  destination text NOT NULL,
  tenant text NOT NULL,
  handler text NOT NULL,
  first_at bigint NOT NULL,
  last_at bigint NOT NULL,
  failures bigint NOT NULL,
  busy_us bigint NOT NULL,
  slowed_at bigint,
  last_due_at bigint NOT NULL,
  queues text,
  CONSTRAINT failing_work_pkey PRIMARY KEY (destination, tenant, handler)
);

CREATE INDEX failing_work_newest ON failing_work USING btree (destination, first_at);

CREATE INDEX failing_work_postponed ON failing_work USING btree (destination)
  WHERE queues IS NOT NULL;

CREATE TABLE failure_snapshot (
  part text NOT NULL,
  computed_at bigint NOT NULL,
  expires_at bigint NOT NULL,
  body text NOT NULL,
  CONSTRAINT failure_snapshot_pkey PRIMARY KEY (part)
);

CREATE TABLE failure_streak (
  destination_id text NOT NULL,
  first_at bigint NOT NULL,
  last_at bigint NOT NULL,
  failures bigint NOT NULL,
  CONSTRAINT failure_streak_pkey PRIMARY KEY (destination_id)
);

CREATE TABLE foreign_letter (
  seq bigint NOT NULL,
  queue text NOT NULL,
  origin text NOT NULL,
  foreign_id text NOT NULL,
  ordinal bigint NOT NULL,
  job_id text,
  body_hash text NOT NULL,
  reason text NOT NULL,
  task text,
  expires_at bigint,
  parent bigint,
  replays bigint NOT NULL,
  key text,
  task_key text,
  CONSTRAINT foreign_letter_pkey PRIMARY KEY (seq)
);

CREATE INDEX foreign_letter_by_body ON foreign_letter USING btree (body_hash, seq);

CREATE INDEX foreign_letter_by_job ON foreign_letter USING btree (job_id, seq)
  WHERE job_id IS NOT NULL;

CREATE INDEX foreign_letter_by_key ON foreign_letter USING btree (key, seq)
  WHERE key IS NOT NULL;

CREATE INDEX foreign_letter_by_parent ON foreign_letter USING btree (parent)
  WHERE parent IS NOT NULL;

CREATE UNIQUE INDEX foreign_letter_by_id ON foreign_letter USING btree (foreign_id, queue, ordinal);

CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON foreign_letter
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('foreign_letter is append-only');

CREATE TRIGGER foreign_letter_no_truncate BEFORE TRUNCATE ON foreign_letter
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('foreign_letter is never emptied');

CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON foreign_letter
  FOR EACH ROW EXECUTE FUNCTION refuse('foreign_letter is append-only');

CREATE TABLE foreign_queue (
  queue text NOT NULL,
  source text NOT NULL,
  origin text NOT NULL,
  idempotent bigint NOT NULL,
  watch_us bigint NOT NULL,
  depth bigint,
  checked_at bigint NOT NULL,
  drained_at bigint NOT NULL DEFAULT 0,
  stopped text,
  watch_clocks text,
  stalls text,
  observed_at bigint,
  CONSTRAINT foreign_queue_pkey PRIMARY KEY (queue)
);

CREATE TABLE foreign_task (
  task_key text NOT NULL,
  failed_at bigint NOT NULL,
  owed_since bigint NOT NULL,
  succeeded_at bigint NOT NULL,
  started_at bigint NOT NULL,
  returns_by bigint NOT NULL,
  updated_at bigint NOT NULL,
  CONSTRAINT foreign_task_pkey PRIMARY KEY (task_key)
);

CREATE INDEX foreign_task_by_age ON foreign_task USING btree (updated_at);

CREATE TABLE gate (
  gate bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  interval_ns bigint,
  per_us bigint,
  tat_ns bigint NOT NULL DEFAULT 0,
  max_waiting bigint,
  limited_at bigint,
  blocked_at bigint,
  blocked_until bigint NOT NULL DEFAULT 0,
  pause bigint,
  paused_until bigint NOT NULL DEFAULT 0,
  breaker_opened bigint,
  breaker_since bigint,
  breaker_until bigint NOT NULL DEFAULT 0,
  probe_seq bigint,
  probe_fence bigint,
  tokens integer,
  burst integer,
  concurrency integer,
  weight integer NOT NULL DEFAULT 1,
  breaker_opens integer NOT NULL DEFAULT 0,
  kind smallint NOT NULL,
  when_full smallint NOT NULL DEFAULT 0,
  breaker smallint NOT NULL DEFAULT 0,
  name text NOT NULL,
  origin text,
  limited_by text,
  blocked_why text,
  probe_deadline bigint,
  waiters text,
  exempt smallint,
  CONSTRAINT gate_breaker_check CHECK (breaker >= 0 AND breaker <= 2),
  CONSTRAINT gate_gate_key UNIQUE (gate),
  CONSTRAINT gate_kind_check CHECK (kind >= 0 AND kind <= 4),
  CONSTRAINT gate_pkey PRIMARY KEY (kind, name),
  CONSTRAINT gate_when_full_check CHECK (when_full = ANY (ARRAY[0, 1]))
) WITH (fillfactor=50, autovacuum_vacuum_threshold=50);

CREATE INDEX gate_by_tenant ON gate USING btree (kind, split_part(name, chr(31), 2))
  WHERE strpos(name, chr(31)) > 0;

CREATE INDEX gate_ceiling ON gate USING btree (kind, name)
  WHERE max_waiting IS NOT NULL;

CREATE TRIGGER gate_deleted AFTER DELETE ON gate
  FOR EACH ROW EXECUTE FUNCTION wake_for_scope();

CREATE TRIGGER gate_relaxed AFTER UPDATE OF paused_until, blocked_until, breaker, breaker_until, interval_ns, burst, concurrency ON gate
  FOR EACH ROW WHEN (new.paused_until < old.paused_until OR new.blocked_until < old.blocked_until OR new.breaker < old.breaker OR new.breaker_until < old.breaker_until OR new.interval_ns IS DISTINCT FROM old.interval_ns OR new.burst IS DISTINCT FROM old.burst OR new.concurrency IS DISTINCT FROM old.concurrency) EXECUTE FUNCTION wake_for_scope();

CREATE TABLE gate_event (
  gate_event bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  at bigint NOT NULL,
  until_at bigint,
  kind smallint NOT NULL,
  name text NOT NULL,
  what text NOT NULL,
  why text NOT NULL,
  CONSTRAINT gate_event_pkey PRIMARY KEY (gate_event)
);

CREATE INDEX gate_event_of ON gate_event USING btree (kind, name, gate_event);

CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON gate_event
  FOR EACH ROW EXECUTE FUNCTION refuse('gate_event is append-only');

CREATE TABLE generation (
  seq bigint NOT NULL,
  generation integer NOT NULL,
  parent integer NOT NULL,
  max_attempts integer NOT NULL,
  deadline_at bigint NOT NULL,
  policy_version bigint NOT NULL,
  redrive_item bigint,
  opened_at bigint NOT NULL,
  replay_id bytea NOT NULL,
  CONSTRAINT generation_generation_check CHECK (generation >= 1),
  CONSTRAINT generation_pkey PRIMARY KEY (seq, generation)
);

CREATE TRIGGER generation_no_delete BEFORE DELETE ON generation
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('generation is append-only');

CREATE TRIGGER generation_no_truncate BEFORE TRUNCATE ON generation
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('generation is never emptied');

CREATE TRIGGER generation_no_update BEFORE UPDATE ON generation
  FOR EACH ROW EXECUTE FUNCTION refuse('generation is append-only');

CREATE TABLE handler (
  handler text NOT NULL,
  envelope_version integer NOT NULL,
  policy_version bigint NOT NULL,
  max_attempts integer NOT NULL,
  max_age bigint NOT NULL,
  updated_at bigint NOT NULL,
  on_failure text,
  pool text,
  priority smallint,
  is_sensitive smallint NOT NULL DEFAULT 0,
  expires_us bigint,
  expires_since bigint,
  CONSTRAINT handler_pkey PRIMARY KEY (handler)
);

CREATE TABLE handler_expiry (
  handler text NOT NULL,
  total bigint NOT NULL,
  streak bigint NOT NULL,
  first_at bigint NOT NULL,
  last_at bigint NOT NULL,
  gap_us bigint NOT NULL,
  CONSTRAINT handler_expiry_pkey PRIMARY KEY (handler)
);

CREATE TABLE handler_period (
  minutes integer NOT NULL,
  start_at bigint NOT NULL,
  handler text NOT NULL,
  shard smallint NOT NULL,
  succeeded bigint NOT NULL,
  failed bigint NOT NULL,
  timed bigint NOT NULL,
  duration bigint NOT NULL,
  histogram jsonb NOT NULL,
  categories jsonb NOT NULL,
  CONSTRAINT handler_period_pkey PRIMARY KEY (minutes, start_at, handler, shard)
) WITH (fillfactor=70);

CREATE TABLE idempotent_handler (
  handler text NOT NULL,
  first_worker integer NOT NULL,
  CONSTRAINT idempotent_handler_pkey PRIMARY KEY (handler)
);

CREATE TABLE identity (
  seq bigint NOT NULL,
  first_seen bigint NOT NULL,
  purged_at bigint,
  delivery_id bytea NOT NULL,
  payload_hash bytea NOT NULL,
  CONSTRAINT identity_delivery_id_check CHECK (length(delivery_id) = 16),
  CONSTRAINT identity_pkey PRIMARY KEY (delivery_id)
);

CREATE INDEX identity_purged ON identity USING btree (purged_at)
  WHERE purged_at IS NOT NULL;

CREATE TRIGGER identity_no_delete BEFORE DELETE ON identity
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('identity is insert-only');

CREATE TRIGGER identity_no_early_delete BEFORE DELETE ON identity
  FOR EACH ROW WHEN (old.purged_at IS NULL) EXECUTE FUNCTION refuse('identity is insert-only');

CREATE TRIGGER identity_no_truncate BEFORE TRUNCATE ON identity
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('identity is never emptied');

CREATE TRIGGER identity_no_update BEFORE UPDATE ON identity
  FOR EACH ROW WHEN (NOT (old.purged_at IS NULL AND new.purged_at IS NOT NULL AND new.seq = old.seq AND new.delivery_id = old.delivery_id AND new.payload_hash = old.payload_hash AND new.first_seen = old.first_seen) OR current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('identity is insert-only');

CREATE TABLE job_checkpoint (
  seq bigint NOT NULL,
  fence bigint NOT NULL,
  value text NOT NULL,
  CONSTRAINT job_checkpoint_pkey PRIMARY KEY (seq)
);

CREATE TABLE job_occurrence (
  schedule text NOT NULL,
  due_at bigint NOT NULL,
  decision text NOT NULL,
  decided_at bigint NOT NULL,
  seq bigint,
  actor text,
  CONSTRAINT job_occurrence_check CHECK ((decision = 'run'::text) = (seq IS NOT NULL)),
  CONSTRAINT job_occurrence_decision_check CHECK (decision = ANY (ARRAY['run'::text, 'requested'::text, 'superseded'::text, 'outside_window'::text, 'overlap_skipped'::text, 'paused'::text, 'edited'::text])),
  CONSTRAINT job_occurrence_pkey PRIMARY KEY (schedule, due_at)
);

CREATE INDEX job_occurrence_requested ON job_occurrence USING btree (schedule, due_at)
  WHERE decision = 'requested'::text;

CREATE TABLE job_options (
  seq bigint NOT NULL,
  pool text,
  options text NOT NULL,
  expiry_check_at bigint,
  CONSTRAINT job_options_pkey PRIMARY KEY (seq)
);

CREATE INDEX job_options_expiry ON job_options USING btree (expiry_check_at)
  WHERE expiry_check_at IS NOT NULL;

CREATE TABLE job_progress (
  seq bigint NOT NULL,
  fence bigint NOT NULL,
  revision bigint NOT NULL,
  done bigint NOT NULL,
  total bigint,
  message text NOT NULL,
  CONSTRAINT job_progress_pkey PRIMARY KEY (seq)
);

CREATE TABLE job_result (
  seq bigint NOT NULL,
  value text,
  omitted text,
  CONSTRAINT job_result_check CHECK ((value IS NULL) <> (omitted IS NULL)),
  CONSTRAINT job_result_pkey PRIMARY KEY (seq)
);

CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON job_result REFERENCING OLD TABLE AS deleted
  FOR EACH STATEMENT EXECUTE FUNCTION keep_batch_outcomes();

CREATE TABLE job_schedule (
  name text NOT NULL,
  timing text NOT NULL,
  handler text NOT NULL,
  worker integer NOT NULL,
  decided_at bigint NOT NULL,
  next_at bigint NOT NULL,
  run_seq bigint,
  paused_at bigint,
  paused_by text,
  paused_why text,
  application text,
  definition text,
  catch_up text,
  window_us bigint,
  CONSTRAINT job_schedule_check CHECK ((paused_at IS NULL) = (paused_by IS NULL)),
  CONSTRAINT job_schedule_pkey PRIMARY KEY (name)
);

CREATE TABLE ledger (
  one smallint NOT NULL DEFAULT 1,
  environment text NOT NULL,
  created_at bigint NOT NULL,
  registry bigint NOT NULL DEFAULT 0,
  id text DEFAULT replace(gen_random_uuid()::text, '-'::text, ''::text),
  legacy_seq bigint,
  location text DEFAULT current_location(),
  location_birth text DEFAULT current_server(),
  CONSTRAINT ledger_one_check CHECK (one = 1),
  CONSTRAINT ledger_pkey PRIMARY KEY (one)
);

CREATE TRIGGER restore_sets_environment BEFORE INSERT ON ledger
  FOR EACH ROW EXECUTE FUNCTION set_restored_environment();

CREATE TABLE maintenance (
  job text NOT NULL,
  ran_at bigint NOT NULL,
  CONSTRAINT maintenance_pkey PRIMARY KEY (job)
);

CREATE TABLE managed_endpoint (
  destination_id text NOT NULL,
  description text NOT NULL,
  url_credentials smallint NOT NULL,
  own_signatures smallint NOT NULL,
  template text NOT NULL,
  last_notice text NOT NULL DEFAULT 'recovered'::text,
  notified_blocker bigint,
  idempotency_key text,
  request_digest text,
  CONSTRAINT managed_endpoint_last_notice_check CHECK (last_notice = ANY (ARRAY['failing'::text, 'disabled'::text, 'recovered'::text])),
  CONSTRAINT managed_endpoint_own_signatures_check CHECK (own_signatures = ANY (ARRAY[0, 1])),
  CONSTRAINT managed_endpoint_pkey PRIMARY KEY (destination_id),
  CONSTRAINT managed_endpoint_url_credentials_check CHECK (url_credentials = ANY (ARRAY[0, 1]))
);

CREATE TABLE message_tombstone (
  id_hash bigint NOT NULL,
  body_hash bigint NOT NULL,
  tenant text NOT NULL,
  purged_at bigint,
  CONSTRAINT message_tombstone_pkey PRIMARY KEY (id_hash, body_hash)
);

CREATE INDEX message_tombstone_by_age ON message_tombstone USING btree (purged_at)
  WHERE purged_at IS NOT NULL;

CREATE INDEX message_tombstone_by_tenant ON message_tombstone USING btree (tenant)
  WHERE purged_at IS NOT NULL;

CREATE TABLE operator_token (
  operator_token bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  token_id text NOT NULL,
  kind text NOT NULL,
  digest bytea NOT NULL,
  actor text NOT NULL,
  role text NOT NULL,
  tenants text,
  created_at bigint NOT NULL,
  created_by text NOT NULL,
  expires_at bigint NOT NULL,
  parent bigint,
  ended_at bigint,
  ended_by text,
  event_types text,
  CONSTRAINT operator_token_digest_key UNIQUE (digest),
  CONSTRAINT operator_token_kind_check CHECK (kind = ANY (ARRAY['token'::text, 'link'::text, 'session'::text])),
  CONSTRAINT operator_token_pkey PRIMARY KEY (operator_token),
  CONSTRAINT operator_token_role_check CHECK (role = ANY (ARRAY['portal'::text, 'customer'::text, 'viewer'::text, 'operator'::text, 'approver'::text, 'admin'::text])) NOT VALID,
  CONSTRAINT operator_token_token_id_key UNIQUE (token_id)
);

CREATE INDEX operator_token_by_actor ON operator_token USING btree (actor);

CREATE INDEX operator_token_by_scope ON operator_token USING btree ((
CASE
    WHEN tenants ~~ '%", "%'::text THEN ''::text
    ELSE tenants
END));

CREATE INDEX operator_token_by_tenant ON operator_token USING btree (tenants)
  WHERE role = 'customer'::text;

CREATE TABLE order_member (
  seq bigint NOT NULL,
  key_id bigint NOT NULL,
  place bigint NOT NULL,
  blocks_when_dead smallint NOT NULL,
  name text NOT NULL,
  CONSTRAINT order_member_pkey PRIMARY KEY (seq, key_id)
);

CREATE INDEX order_member_by_key ON order_member USING btree (key_id, seq);

CREATE INDEX order_member_by_name ON order_member USING btree (name, seq);

CREATE TABLE order_queue (
  seq bigint NOT NULL,
  key_id bigint NOT NULL,
  place bigint NOT NULL,
  CONSTRAINT order_queue_pkey PRIMARY KEY (seq, key_id)
) WITH (autovacuum_vacuum_scale_factor=0.02, autovacuum_vacuum_threshold=1000);

CREATE INDEX order_queue_by_key ON order_queue USING btree (key_id, place, seq);

CREATE TABLE order_turn (
  key_id bigint NOT NULL,
  seq bigint NOT NULL,
  review_at bigint,
  CONSTRAINT order_turn_pkey PRIMARY KEY (key_id)
) WITH (fillfactor=70, autovacuum_vacuum_scale_factor=0.02, autovacuum_vacuum_threshold=1000);

CREATE INDEX order_turn_review ON order_turn USING btree (review_at)
  WHERE review_at IS NOT NULL;

CREATE TABLE order_wakeup (
  wakeup bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  key_id bigint NOT NULL,
  CONSTRAINT order_wakeup_pkey PRIMARY KEY (wakeup)
) WITH (autovacuum_vacuum_scale_factor=0.02, autovacuum_vacuum_threshold=1000);

CREATE TABLE overdue_erasure (
  tenant_digest text NOT NULL,
  policy text NOT NULL,
  kind text NOT NULL,
  pause text NOT NULL,
  size bigint NOT NULL,
  since_at bigint NOT NULL,
  CONSTRAINT overdue_erasure_pkey PRIMARY KEY (tenant_digest, policy, kind, pause)
);

CREATE TABLE parked_flow (
  flow bigint NOT NULL,
  route bigint NOT NULL,
  share bigint NOT NULL,
  scope bigint,
  check_at bigint NOT NULL,
  lane smallint NOT NULL,
  awaits smallint NOT NULL,
  CONSTRAINT parked_flow_pkey PRIMARY KEY (flow, lane)
) WITH (autovacuum_vacuum_threshold=50);

CREATE INDEX parked_flow_next ON parked_flow USING btree (route, awaits, check_at);

CREATE INDEX parked_flow_scope ON parked_flow USING btree (scope);

CREATE TABLE parking_wakeup (
  target bigint NOT NULL,
  written_by bigint NOT NULL DEFAULT txid_current(),
  written_at bigint NOT NULL DEFAULT clock_us(),
  CONSTRAINT parking_wakeup_pkey PRIMARY KEY (target, written_by)
) WITH (autovacuum_vacuum_threshold=50);

CREATE TABLE pause (
  pause bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  kind smallint NOT NULL,
  stops_age smallint NOT NULL,
  paused_at bigint NOT NULL,
  until_at bigint,
  ended_at bigint,
  swept_seq bigint NOT NULL DEFAULT 0,
  swept_at bigint,
  name text NOT NULL,
  actor text NOT NULL,
  reason text NOT NULL,
  ended_by text,
  ended_why text,
  CONSTRAINT pause_kind_check CHECK (kind >= 0 AND kind <= 4),
  CONSTRAINT pause_pkey PRIMARY KEY (pause),
  CONSTRAINT pause_stops_age_check CHECK (stops_age = ANY (ARRAY[0, 1]))
);

CREATE INDEX pause_by_scope ON pause USING btree (name, kind);

CREATE INDEX pause_open ON pause USING btree (kind, name)
  WHERE swept_at IS NULL;

CREATE TRIGGER pause_no_delete BEFORE DELETE ON pause
  FOR EACH ROW WHEN (old.swept_at IS NULL OR current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('pause is append-only');

CREATE TRIGGER pause_once BEFORE UPDATE ON pause
  FOR EACH ROW WHEN (old.swept_at IS NOT NULL OR new.kind <> old.kind OR new.name <> old.name OR new.paused_at <> old.paused_at OR new.stops_age <> old.stops_age OR new.actor <> old.actor OR new.reason <> old.reason OR old.ended_at IS NOT NULL AND new.ended_at IS DISTINCT FROM old.ended_at) EXECUTE FUNCTION refuse('a pause is placed once and ended once');

CREATE TABLE pending_erasure (
  erasure bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  due_at bigint NOT NULL,
  seq bigint,
  event_seq bigint,
  CONSTRAINT pending_erasure_pkey PRIMARY KEY (erasure)
);

CREATE INDEX pending_erasure_due ON pending_erasure USING btree (due_at);

CREATE TABLE pending_key (
  key_id bytea NOT NULL,
  seq bigint NOT NULL,
  earlier text NOT NULL,
  first_at bigint NOT NULL,
  gap_at bigint,
  CONSTRAINT pending_key_pkey PRIMARY KEY (key_id)
);

CREATE INDEX pending_key_by_delivery ON pending_key USING btree (seq);

CREATE TABLE permit (
  gate bigint NOT NULL,
  seq bigint NOT NULL,
  fence bigint NOT NULL,
  given_away smallint NOT NULL DEFAULT 0,
  CONSTRAINT permit_given_away_check CHECK (given_away = ANY (ARRAY[0, 1])),
  CONSTRAINT permit_pkey PRIMARY KEY (gate, seq)
);

CREATE INDEX permit_given_away ON permit USING btree (seq)
  WHERE given_away = 1;

CREATE TABLE policy (
  version bigint NOT NULL,
  spec text NOT NULL,
  CONSTRAINT policy_pkey PRIMARY KEY (version)
);

CREATE TRIGGER policy_no_delete BEFORE DELETE ON policy
  FOR EACH ROW EXECUTE FUNCTION refuse('policy is insert-only');

CREATE TRIGGER policy_no_truncate BEFORE TRUNCATE ON policy
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('policy is never emptied');

CREATE TRIGGER policy_no_update BEFORE UPDATE ON policy
  FOR EACH ROW EXECUTE FUNCTION refuse('policy is insert-only');

CREATE TABLE queue_stop (
  queue text NOT NULL,
  activity text NOT NULL,
  reason text NOT NULL,
  since_at bigint NOT NULL,
  seen_at bigint NOT NULL,
  CONSTRAINT queue_stop_pkey PRIMARY KEY (queue, activity)
);

CREATE TABLE receiver_duplicate (
  destination text NOT NULL,
  session integer NOT NULL,
  count bigint NOT NULL,
  CONSTRAINT receiver_duplicate_count_check CHECK (count >= 1),
  CONSTRAINT receiver_duplicate_pkey PRIMARY KEY (destination, session)
);

CREATE TABLE redrive (
  redrive bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  redrive_id text NOT NULL,
  state text NOT NULL,
  created_at bigint NOT NULL,
  expires_at bigint NOT NULL,
  author text NOT NULL,
  reason text NOT NULL,
  selection text NOT NULL,
  shown text NOT NULL DEFAULT '{}'::text,
  digest text NOT NULL DEFAULT ''::text,
  selected bigint NOT NULL DEFAULT 0,
  attempts integer NOT NULL,
  canary integer NOT NULL,
  halt_percent integer NOT NULL,
  rate text NOT NULL,
  interval_ns bigint NOT NULL,
  second_person bigint NOT NULL DEFAULT 0,
  approver text,
  approved_at bigint,
  approved_why text,
  approved_digest text,
  started_at bigint,
  started_by text,
  pace text NOT NULL,
  pace_ns bigint NOT NULL,
  full_ns bigint NOT NULL DEFAULT 0,
  reached bigint NOT NULL DEFAULT 0,
  released bigint NOT NULL DEFAULT 0,
  skipped bigint NOT NULL DEFAULT 0,
  delivered bigint NOT NULL DEFAULT 0,
  failed bigint NOT NULL DEFAULT 0,
  from_released bigint NOT NULL DEFAULT 0,
  from_delivered bigint NOT NULL DEFAULT 0,
  from_failed bigint NOT NULL DEFAULT 0,
  said_at bigint,
  said_by text,
  said_why text,
  ended_at bigint,
  reserved_to bigint,
  CONSTRAINT redrive_check CHECK (approver IS NULL OR lower(split_part(approver, '@'::text, 1)) <> lower(split_part(author, '@'::text, 1)) AND approved_digest IS NOT NULL AND approved_digest = digest),
  CONSTRAINT redrive_check1 CHECK (started_at IS NULL OR second_person = 0 OR approver IS NOT NULL),
  CONSTRAINT redrive_check2 CHECK (started_at IS NOT NULL OR (state <> ALL (ARRAY['releasing'::text, 'halted'::text, 'done'::text])) AND released = 0),
  CONSTRAINT redrive_check3 CHECK (pace_ns >= interval_ns),
  CONSTRAINT redrive_check4 CHECK ((released + skipped) <= selected AND (delivered + failed) <= released),
  CONSTRAINT redrive_pkey PRIMARY KEY (redrive),
  CONSTRAINT redrive_redrive_id_key UNIQUE (redrive_id),
  CONSTRAINT redrive_state_check CHECK (state = ANY (ARRAY['freezing'::text, 'planned'::text, 'rejected'::text, 'releasing'::text, 'halted'::text, 'done'::text, 'ended'::text, 'expired'::text]))
);

CREATE INDEX redrive_halted ON redrive USING btree (said_at)
  WHERE state = 'halted'::text;

CREATE INDEX redrive_incomplete ON redrive USING btree (redrive)
  WHERE digest = ''::text;

CREATE INDEX redrive_live ON redrive USING btree (redrive)
  WHERE state = 'releasing'::text OR released > (delivered + failed);

CREATE INDEX redrive_reserving ON redrive USING btree (redrive)
  WHERE reserved_to > 0;

CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive
  FOR EACH ROW WHEN (old.state <> 'freezing'::text AND (new.digest IS DISTINCT FROM old.digest OR new.selected IS DISTINCT FROM old.selected OR new.author IS DISTINCT FROM old.author OR new.reason IS DISTINCT FROM old.reason OR new.selection IS DISTINCT FROM old.selection OR new.attempts IS DISTINCT FROM old.attempts OR new.canary IS DISTINCT FROM old.canary OR new.halt_percent IS DISTINCT FROM old.halt_percent OR new.interval_ns IS DISTINCT FROM old.interval_ns OR new.expires_at IS DISTINCT FROM old.expires_at OR new.second_person IS DISTINCT FROM old.second_person OR new.shown <> old.shown AND current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text OR old.approver IS NOT NULL AND new.approver IS DISTINCT FROM old.approver OR (old.state = ANY (ARRAY['rejected'::text, 'done'::text, 'ended'::text, 'expired'::text])) AND new.state <> old.state)) EXECUTE FUNCTION refuse('what was planned does not change');

CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive
  FOR EACH ROW WHEN ((old.state = ANY (ARRAY['freezing'::text, 'releasing'::text, 'halted'::text])) OR current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('a redrive is kept');

CREATE TRIGGER redrive_no_truncate BEFORE TRUNCATE ON redrive
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('redrive is never emptied');

CREATE TABLE redrive_item (
  redrive bigint NOT NULL,
  dead_letter bigint NOT NULL,
  seq bigint NOT NULL,
  ambiguous integer NOT NULL,
  state text NOT NULL DEFAULT 'to_go'::text,
  why text,
  at bigint,
  event text,
  destination text,
  original text,
  CONSTRAINT redrive_item_pkey PRIMARY KEY (redrive, dead_letter),
  CONSTRAINT redrive_item_state_check CHECK (state = ANY (ARRAY['to_go'::text, 'under_way'::text, 'delivered'::text, 'failed'::text, 'skipped'::text]))
);

CREATE INDEX redrive_item_by_delivery ON redrive_item USING btree (seq);

CREATE INDEX redrive_item_reasons ON redrive_item USING btree (redrive, state, why, at)
  WHERE state = ANY (ARRAY['failed'::text, 'skipped'::text]);

CREATE INDEX redrive_item_under_way ON redrive_item USING btree (redrive, dead_letter)
  WHERE state = 'under_way'::text;

CREATE TRIGGER redrive_item_frozen AFTER INSERT ON redrive_item REFERENCING NEW TABLE AS added
  FOR EACH STATEMENT EXECUTE FUNCTION redrive_is_frozen();

CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive_item
  FOR EACH ROW WHEN (new.redrive IS DISTINCT FROM old.redrive OR new.dead_letter IS DISTINCT FROM old.dead_letter OR new.event IS DISTINCT FROM old.event OR new.destination IS DISTINCT FROM old.destination OR new.original IS DISTINCT FROM old.original OR new.seq <> old.seq AND (old.event IS NULL OR 'to_go'::text <> old.state AND 'to_go'::text <> new.state) OR NOT (old.state = 'to_go'::text AND (new.state = ANY (ARRAY['under_way'::text, 'skipped'::text])) OR old.state = 'under_way'::text AND (new.state = ANY (ARRAY['to_go'::text, 'delivered'::text, 'failed'::text, 'skipped'::text]))) OR old.event IS NOT NULL AND old.state = 'to_go'::text AND new.why = 'purged'::text OR old.event IS NOT NULL AND new.state = 'to_go'::text AND new.seq <> 0) EXECUTE FUNCTION refuse('an item goes out once and ends once');

CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
  FOR EACH ROW WHEN (old.state = 'under_way'::text OR current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('an item is kept');

CREATE TRIGGER redrive_item_no_truncate BEFORE TRUNCATE ON redrive_item
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('redrive_item is never emptied');

CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON redrive_item
  FOR EACH ROW WHEN (new.state = ANY (ARRAY['skipped'::text, 'to_go'::text])) EXECUTE FUNCTION reservation_lapsed();

CREATE TABLE rejection (
  code text NOT NULL,
  session integer NOT NULL,
  count bigint NOT NULL,
  CONSTRAINT rejection_pkey PRIMARY KEY (code, session)
);

CREATE TABLE repeat (
  repeat bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  seq bigint NOT NULL,
  at bigint NOT NULL,
  decided text NOT NULL,
  path text NOT NULL,
  producer text NOT NULL,
  CONSTRAINT repeat_decided_check CHECK (decided = ANY (ARRAY['duplicate'::text, 'conflict'::text])),
  CONSTRAINT repeat_pkey PRIMARY KEY (repeat)
);

CREATE INDEX repeat_by_delivery ON repeat USING btree (seq);

CREATE TRIGGER repeat_no_delete BEFORE DELETE ON repeat
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('repeat is append-only');

CREATE TRIGGER repeat_no_update BEFORE UPDATE ON repeat
  FOR EACH ROW EXECUTE FUNCTION refuse('repeat is append-only');

CREATE TRIGGER repeat_of_tombstone BEFORE INSERT ON repeat
  FOR EACH ROW EXECUTE FUNCTION keep_repeated();

CREATE TABLE repeat_count (
  seq bigint NOT NULL,
  session integer NOT NULL,
  duplicates bigint NOT NULL DEFAULT 0,
  conflicts bigint NOT NULL DEFAULT 0,
  CONSTRAINT repeat_count_pkey PRIMARY KEY (seq, session)
);

CREATE TRIGGER repeat_count_of_tombstone BEFORE INSERT ON repeat_count
  FOR EACH ROW EXECUTE FUNCTION keep_repeated();

CREATE TABLE retention (
  one smallint NOT NULL DEFAULT 1,
  ran_at bigint NOT NULL DEFAULT 0,
  event_after bigint NOT NULL DEFAULT 0,
  purged bigint NOT NULL DEFAULT 0,
  forgotten_at bigint NOT NULL DEFAULT 0,
  default_rules text,
  CONSTRAINT retention_one_check CHECK (one = 1),
  CONSTRAINT retention_pkey PRIMARY KEY (one)
);

CREATE TABLE retention_span (
  after_seq bigint NOT NULL,
  last_seq bigint NOT NULL,
  looked_at bigint NOT NULL,
  unfinished smallint NOT NULL,
  delivered_at bigint,
  no_op_at bigint,
  dead_at bigint,
  cancelled_at bigint,
  CONSTRAINT retention_span_pkey PRIMARY KEY (after_seq),
  CONSTRAINT retention_span_unfinished_check CHECK (unfinished = ANY (ARRAY[0, 1]))
);

CREATE TABLE reuse_check (
  policy text NOT NULL,
  handler text NOT NULL,
  first_seq bigint NOT NULL,
  event text NOT NULL,
  at bigint NOT NULL,
  CONSTRAINT reuse_check_pkey PRIMARY KEY (policy, handler, first_seq, event)
);

CREATE TABLE schema_migration (
  version integer NOT NULL,
  name text NOT NULL,
  digest text NOT NULL,
  breaking boolean NOT NULL,
  applied_at bigint NOT NULL,
  CONSTRAINT schema_migration_pkey PRIMARY KEY (version)
);

CREATE TABLE services_in_use (
  digest text NOT NULL,
  seen_at bigint NOT NULL,
  CONSTRAINT services_in_use_pkey PRIMARY KEY (digest)
);

CREATE TABLE stored_secret (
  destination_id text NOT NULL,
  number integer NOT NULL,
  ciphertext text NOT NULL,
  CONSTRAINT stored_secret_pkey PRIMARY KEY (destination_id, number)
);

CREATE TABLE stream_start (
  ledger_id text NOT NULL,
  stream text NOT NULL,
  handler text NOT NULL,
  CONSTRAINT stream_start_pkey PRIMARY KEY (ledger_id, stream, handler)
);

CREATE TABLE subscription (
  destination_id text NOT NULL,
  filter text NOT NULL,
  CONSTRAINT subscription_pkey PRIMARY KEY (destination_id, filter)
);

CREATE TABLE sweep_database (
  policy text NOT NULL,
  location text NOT NULL,
  address text NOT NULL,
  is_current boolean NOT NULL,
  stored_at bigint NOT NULL,
  CONSTRAINT sweep_database_pkey PRIMARY KEY (policy, location, address)
);

CREATE TABLE sweep_outcome (
  policy text NOT NULL,
  due_at bigint,
  first_due_at bigint,
  reviewed_at bigint NOT NULL,
  CONSTRAINT sweep_outcome_pkey PRIMARY KEY (policy)
);

CREATE TABLE sweep_policy_time (
  policy text NOT NULL,
  event text NOT NULL,
  at bigint NOT NULL,
  CONSTRAINT sweep_policy_time_pkey PRIMARY KEY (policy, event)
);

CREATE TABLE sweep_problem (
  policy text NOT NULL,
  cause text NOT NULL,
  summary text NOT NULL,
  since_at bigint NOT NULL,
  sweep text,
  delivery text,
  CONSTRAINT sweep_problem_pkey PRIMARY KEY (policy, cause)
);

CREATE TABLE tenant_erasure (
  tenant text NOT NULL,
  due_at bigint,
  finished_at bigint,
  progress text NOT NULL,
  CONSTRAINT tenant_erasure_pkey PRIMARY KEY (tenant)
);

CREATE INDEX tenant_erasure_due ON tenant_erasure USING btree (due_at)
  WHERE due_at IS NOT NULL;

CREATE TABLE tenant_minute (
  minute bigint NOT NULL,
  worker integer NOT NULL,
  tenant text NOT NULL,
  served bigint NOT NULL,
  dwell bigint NOT NULL,
  dwell_max bigint NOT NULL,
  CONSTRAINT tenant_minute_pkey PRIMARY KEY (minute, worker, tenant)
);

CREATE TABLE tenant_occurrence (
  tenant text COLLATE "C" NOT NULL,
  schedule text COLLATE "C" NOT NULL,
  due_at bigint NOT NULL,
  decision text NOT NULL,
  decided_at bigint NOT NULL,
  seq bigint,
  CONSTRAINT tenant_occurrence_pkey PRIMARY KEY (tenant, schedule, due_at)
);

CREATE INDEX tenant_occurrence_decided ON tenant_occurrence USING btree (decided_at);

CREATE TABLE tenant_schedule (
  tenant text COLLATE "C" NOT NULL,
  name text COLLATE "C" NOT NULL,
  handler text COLLATE "C" NOT NULL,
  timing text NOT NULL,
  payload text NOT NULL,
  catch_up text NOT NULL,
  window_us bigint NOT NULL,
  overlap text NOT NULL,
  jitter_us bigint NOT NULL,
  revision bigint NOT NULL,
  decided_at bigint NOT NULL,
  next_at bigint NOT NULL,
  check_at bigint,
  run_seq bigint,
  error text,
  paused_at bigint,
  paused_by text,
  paused_why text,
  event_type text,
  destination text,
  payload_version integer,
  CONSTRAINT tenant_schedule_check CHECK ((paused_at IS NULL) = (check_at IS NOT NULL)),
  CONSTRAINT tenant_schedule_pkey PRIMARY KEY (tenant, name)
);

CREATE INDEX tenant_schedule_due ON tenant_schedule USING btree (handler, check_at);

CREATE TABLE transition (
  transition bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  seq bigint NOT NULL,
  at bigint NOT NULL,
  fence bigint NOT NULL,
  generation integer NOT NULL,
  kind text NOT NULL,
  category text,
  actor text,
  reason text,
  amount bigint,
  reason_code text,
  CONSTRAINT transition_pkey PRIMARY KEY (transition)
);

CREATE INDEX transition_by_delivery ON transition USING btree (seq);

CREATE TRIGGER transition_batch_signal AFTER INSERT ON transition
  FOR EACH ROW WHEN (new.kind = ANY (ARRAY['evidence_delivered'::text, 'evidence_no_op'::text])) EXECUTE FUNCTION signal_batches();

CREATE TRIGGER transition_no_delete BEFORE DELETE ON transition
  FOR EACH ROW WHEN (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) EXECUTE FUNCTION refuse('transition is append-only');

CREATE TRIGGER transition_no_truncate BEFORE TRUNCATE ON transition
  FOR EACH STATEMENT EXECUTE FUNCTION refuse('transition is never emptied');

CREATE TRIGGER transition_no_update BEFORE UPDATE ON transition
  FOR EACH ROW EXECUTE FUNCTION refuse('transition is append-only');

CREATE TABLE version_schema (
  event_type text NOT NULL,
  version integer NOT NULL,
  schema text NOT NULL,
  updated_at bigint NOT NULL,
  CONSTRAINT version_schema_pkey PRIMARY KEY (event_type, version)
);

CREATE TABLE work_counter (
  counter text NOT NULL,
  handler text NOT NULL,
  destination text NOT NULL,
  detail text NOT NULL,
  shard smallint NOT NULL,
  total bigint NOT NULL,
  counted_at bigint NOT NULL,
  CONSTRAINT work_counter_pkey PRIMARY KEY (counter, handler, destination, detail, shard)
) WITH (fillfactor=50);

CREATE TABLE worker (
  worker integer NOT NULL GENERATED ALWAYS AS IDENTITY,
  pid integer NOT NULL,
  started_at bigint NOT NULL,
  seen_at bigint NOT NULL,
  stopped_at bigint,
  name text NOT NULL,
  host text NOT NULL,
  version text NOT NULL,
  routes text NOT NULL,
  slots integer NOT NULL DEFAULT 0,
  app_version text,
  webhook_slots integer NOT NULL DEFAULT 0,
  pools text,
  deployment text,
  handlers text,
  CONSTRAINT worker_name_key UNIQUE (name),
  CONSTRAINT worker_pkey PRIMARY KEY (worker)
);

CREATE TABLE worker_deployment (
  digest text NOT NULL,
  application text NOT NULL,
  handlers text NOT NULL,
  schedules text,
  retention text,
  template text,
  number bigint NOT NULL,
  since_at bigint NOT NULL,
  seen_at bigint NOT NULL,
  expires_at bigint NOT NULL,
  names text,
  CONSTRAINT worker_deployment_pkey PRIMARY KEY (digest)
);

CREATE TABLE worker_minute (
  minute bigint NOT NULL,
  worker integer NOT NULL,
  claims bigint NOT NULL,
  empty bigint NOT NULL,
  lock_wait bigint NOT NULL,
  attempts bigint NOT NULL,
  busy bigint NOT NULL,
  CONSTRAINT worker_minute_pkey PRIMARY KEY (minute, worker)
);

CREATE SEQUENCE delivery_seq;

CREATE SEQUENCE event_seq;

CREATE TYPE claim AS (
  worker integer,
  lease_us bigint,
  now_us bigint,
  gated boolean,
  room integer,
  selected tid[],
  leased bigint[],
  hops integer,
  cut boolean,
  closed boolean,
  open_at bigint,
  waited_us bigint,
  tenant_cursors jsonb,
  flow_cursors bigint[],
  low_flows bigint[],
  low_ats bigint[],
  busy_routes bigint[],
  busy_lanes integer[],
  busy_shares bigint[],
  busy_flows bigint[],
  busy_limits text[],
  busy_done boolean[],
  gates bigint[],
  gate_rooms integer[],
  gate_used integer[],
  exhausted bigint[],
  limited_seqs bigint[],
  limited_limits text[],
  routes bigint[],
  is_solo boolean,
  full_gates bigint[],
  has_offered boolean
);

CREATE TYPE delivery_kind AS (
  handler text,
  tenant text,
  scope text,
  destination text,
  content_type text,
  envelope_version integer,
  route bigint,
  flow bigint,
  share bigint,
  priority integer,
  hold integer,
  policy_version bigint,
  max_attempts integer,
  max_age bigint,
  due bigint,
  delay bigint,
  deadline bigint,
  parent text,
  if_pending text
);

CREATE TYPE numbered_publication AS (
  n integer,
  event_id text,
  decided text,
  deliveries text[],
  room_in double precision
);

CREATE TYPE publication AS (
  event_id text,
  decided text,
  deliveries text[],
  room_in double precision
);
