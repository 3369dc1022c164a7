-- Redrives: dead letters that are brought back together, as one plan.

CREATE TABLE {schema}.redrive (
  redrive         bigint  NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  redrive_id      text    NOT NULL UNIQUE,      -- rdr_...
  state           text    NOT NULL CHECK (state IN ('freezing', 'planned', 'rejected', 'releasing', 'halted', 'done',
                                                    'ended', 'expired')),
  created_at      bigint  NOT NULL,
  expires_at      bigint  NOT NULL,             -- nothing is released from then on
  author          text    NOT NULL,
  reason          text    NOT NULL,
  selection       text    NOT NULL,             -- JSON: what was asked for
  shown           text    NOT NULL DEFAULT '{}',  -- JSON: counts, what is left out and why, the evidence
  digest          text    NOT NULL DEFAULT '',  -- of the items
  selected        bigint  NOT NULL DEFAULT 0,   -- how many items there are
  attempts        integer NOT NULL,             -- each one's budget
  canary          integer NOT NULL,
  halt_percent    integer NOT NULL,
  rate            text    NOT NULL,             -- as planned; never faster
  interval_ns     bigint  NOT NULL,
  second_person   bigint  NOT NULL DEFAULT 0,   -- whether somebody else has to approve it
  approver        text,
  approved_at     bigint,
  approved_why    text,
  approved_digest text,
  started_at      bigint,
  started_by      text,
  pace            text    NOT NULL,             -- the rate now
  pace_ns         bigint  NOT NULL,
  full_ns         bigint  NOT NULL DEFAULT 0,   -- when the rate's bucket is full again
  reached         bigint  NOT NULL DEFAULT 0,   -- the last dead letter that was looked at
  released        bigint  NOT NULL DEFAULT 0,
  skipped         bigint  NOT NULL DEFAULT 0,
  delivered       bigint  NOT NULL DEFAULT 0,
  failed          bigint  NOT NULL DEFAULT 0,
  from_released   bigint  NOT NULL DEFAULT 0,   -- how far it was when it was resumed last
  from_delivered  bigint  NOT NULL DEFAULT 0,
  from_failed     bigint  NOT NULL DEFAULT 0,
  said_at         bigint,                       -- the last halt or resume
  said_by         text,
  said_why        text,
  ended_at        bigint,
  -- Of ann@laptop and Ann@bastion: one person.
  CHECK (approver IS NULL OR (lower(split_part(approver, '@', 1)) <> lower(split_part(author, '@', 1))
                              AND approved_digest IS NOT NULL AND approved_digest = digest)),
  CHECK (started_at IS NULL OR second_person = 0 OR approver IS NOT NULL),
  CHECK (started_at IS NOT NULL OR (state NOT IN ('releasing', 'halted', 'done') AND released = 0)),
  CHECK (pace_ns >= interval_ns),
  CHECK (released + skipped <= selected AND delivered + failed <= released)
);
CREATE INDEX redrive_live ON {schema}.redrive (redrive) WHERE state = 'releasing' OR released > delivered + failed;

-- Oldest dead letter first. What became of an item stays known when retention has taken its delivery.
CREATE TABLE {schema}.redrive_item (
  redrive     bigint  NOT NULL,
  dead_letter bigint  NOT NULL,
  seq         bigint  NOT NULL,
  ambiguous   integer NOT NULL,                 -- it may have taken effect, when it was planned
  state       text    NOT NULL DEFAULT 'to_go'
    CHECK (state IN ('to_go', 'under_way', 'delivered', 'failed', 'skipped')),
  why         text,
  at          bigint,
  PRIMARY KEY (redrive, dead_letter)
);
CREATE INDEX redrive_item_by_delivery ON {schema}.redrive_item (seq);
CREATE INDEX redrive_item_under_way ON {schema}.redrive_item (redrive, dead_letter) WHERE state = 'under_way';

CREATE TRIGGER redrive_frozen BEFORE UPDATE ON {schema}.redrive FOR EACH ROW
WHEN (OLD.state <> 'freezing' AND (
  (NEW.digest, NEW.selected, NEW.author, NEW.reason, NEW.selection, NEW.shown, NEW.attempts, NEW.canary,
   NEW.halt_percent, NEW.interval_ns, NEW.expires_at, NEW.second_person)
    IS DISTINCT FROM
  (OLD.digest, OLD.selected, OLD.author, OLD.reason, OLD.selection, OLD.shown, OLD.attempts, OLD.canary,
   OLD.halt_percent, OLD.interval_ns, OLD.expires_at, OLD.second_person)
  OR (OLD.approver IS NOT NULL AND NEW.approver IS DISTINCT FROM OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state)))
EXECUTE FUNCTION {schema}.refuse('what was planned does not change');
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON {schema}.redrive FOR EACH ROW
EXECUTE FUNCTION {schema}.refuse('a redrive is kept');
CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON {schema}.redrive_item FOR EACH ROW
WHEN (NEW.dead_letter <> OLD.dead_letter OR NEW.seq <> OLD.seq OR NEW.redrive <> OLD.redrive
  OR NOT (OLD.state = 'to_go' AND NEW.state IN ('under_way', 'skipped')
          OR OLD.state = 'under_way' AND NEW.state IN ('to_go', 'delivered', 'failed', 'skipped')))
EXECUTE FUNCTION {schema}.refuse('an item goes out once and ends once');
CREATE TRIGGER redrive_item_frozen AFTER INSERT ON {schema}.redrive_item REFERENCING NEW TABLE AS added
FOR EACH STATEMENT EXECUTE FUNCTION {schema}.redrive_is_frozen();
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON {schema}.redrive_item FOR EACH ROW
EXECUTE FUNCTION {schema}.refuse('an item is kept');
CREATE TRIGGER redrive_no_truncate BEFORE TRUNCATE ON {schema}.redrive
EXECUTE FUNCTION {schema}.refuse('redrive is never emptied');
CREATE TRIGGER redrive_item_no_truncate BEFORE TRUNCATE ON {schema}.redrive_item
EXECUTE FUNCTION {schema}.refuse('redrive_item is never emptied');

-- A dead letter whose delivery was brought back is open again where nothing was attempted.
CREATE INDEX dead_letter_redriven ON {schema}.dead_letter (dead_letter) WHERE state = 'redriven';
DROP TRIGGER dead_letter_evidence ON {schema}.dead_letter;
CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON {schema}.dead_letter FOR EACH ROW
WHEN ((NEW.seq, NEW.generation, NEW.cause, NEW.category, NEW.attempts, NEW.died_at, NEW.first_at, NEW.last_at,
       NEW.tenant, NEW.destination, NEW.handler, NEW.scope, NEW.ambiguous, NEW.policy_version)
      IS DISTINCT FROM
      (OLD.seq, OLD.generation, OLD.cause, OLD.category, OLD.attempts, OLD.died_at, OLD.first_at, OLD.last_at,
       OLD.tenant, OLD.destination, OLD.handler, OLD.scope, OLD.ambiguous, OLD.policy_version)
      OR (OLD.state <> 'open' AND NOT (OLD.state = 'redriven' AND NEW.state = 'open')))
EXECUTE FUNCTION {schema}.refuse('dead_letter is evidence; only its state changes, and closed is final');
