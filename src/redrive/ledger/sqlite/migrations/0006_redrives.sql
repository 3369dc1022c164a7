-- Redrives: dead letters that are brought back together, as one plan.

CREATE TABLE redrive (
  redrive         INTEGER NOT NULL PRIMARY KEY,
  redrive_id      TEXT    NOT NULL UNIQUE,      -- rdr_...
  state           TEXT    NOT NULL CHECK (state IN ('freezing', 'planned', 'rejected', 'releasing', 'halted', 'done',
                                                    'ended', 'expired')),
  created_at      INTEGER NOT NULL,
  expires_at      INTEGER NOT NULL,             -- nothing is released from then on
  author          TEXT    NOT NULL,
  reason          TEXT    NOT NULL,
  selection       TEXT    NOT NULL,             -- JSON: what was asked for
  shown           TEXT    NOT NULL DEFAULT '{}',  -- JSON: counts, what is left out and why, the evidence
  digest          TEXT    NOT NULL DEFAULT '',  -- of the items
  selected        INTEGER NOT NULL DEFAULT 0,   -- how many items there are
  attempts        INTEGER NOT NULL,             -- each one's budget
  canary          INTEGER NOT NULL,
  halt_percent    INTEGER NOT NULL,
  rate            TEXT    NOT NULL,             -- as planned; never faster
  interval_ns     INTEGER NOT NULL,
  second_person   INTEGER NOT NULL DEFAULT 0,   -- whether somebody else has to approve it
  approver        TEXT,
  approved_at     INTEGER,
  approved_why    TEXT,
  approved_digest TEXT,
  started_at      INTEGER,
  started_by      TEXT,
  pace            TEXT    NOT NULL,             -- the rate now
  pace_ns         INTEGER NOT NULL,
  full_ns         INTEGER NOT NULL DEFAULT 0,   -- when the rate's bucket is full again
  reached         INTEGER NOT NULL DEFAULT 0,   -- the last dead letter that was looked at
  released        INTEGER NOT NULL DEFAULT 0,
  skipped         INTEGER NOT NULL DEFAULT 0,
  delivered       INTEGER NOT NULL DEFAULT 0,
  failed          INTEGER NOT NULL DEFAULT 0,
  from_released   INTEGER NOT NULL DEFAULT 0,   -- how far it was when it was resumed last
  from_delivered  INTEGER NOT NULL DEFAULT 0,
  from_failed     INTEGER NOT NULL DEFAULT 0,
  said_at         INTEGER,                      -- the last halt or resume
  said_by         TEXT,
  said_why        TEXT,
  ended_at        INTEGER,
  -- Of ann@laptop and Ann@bastion: one person.
  CHECK (approver IS NULL OR (approved_digest IS NOT NULL AND approved_digest = digest
                              AND lower(substr(approver, 1, instr(approver || '@', '@') - 1))
                                <> lower(substr(author, 1, instr(author || '@', '@') - 1)))),
  CHECK (started_at IS NULL OR second_person = 0 OR approver IS NOT NULL),
  CHECK (started_at IS NOT NULL OR (state NOT IN ('releasing', 'halted', 'done') AND released = 0)),
  CHECK (pace_ns >= interval_ns),
  CHECK (released + skipped <= selected AND delivered + failed <= released)
) STRICT;
CREATE INDEX redrive_live ON redrive (redrive) WHERE state = 'releasing' OR released > delivered + failed;

-- Oldest dead letter first. What became of an item stays known when retention has taken its delivery.
CREATE TABLE redrive_item (
  redrive     INTEGER NOT NULL,
  dead_letter INTEGER NOT NULL,
  seq         INTEGER NOT NULL,
  ambiguous   INTEGER NOT NULL,                 -- it may have taken effect, when it was planned
  state       TEXT    NOT NULL DEFAULT 'to_go'
    CHECK (state IN ('to_go', 'under_way', 'delivered', 'failed', 'skipped')),
  why         TEXT,
  at          INTEGER,
  PRIMARY KEY (redrive, dead_letter)
) STRICT, WITHOUT ROWID;
CREATE INDEX redrive_item_by_delivery ON redrive_item (seq);
CREATE INDEX redrive_item_under_way ON redrive_item (redrive, dead_letter) WHERE state = 'under_way';

CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive
WHEN OLD.state <> 'freezing' AND (
  NEW.digest <> OLD.digest OR NEW.selected <> OLD.selected OR NEW.author <> OLD.author OR NEW.attempts <> OLD.attempts
  OR NEW.reason <> OLD.reason OR NEW.selection <> OLD.selection OR NEW.shown <> OLD.shown OR NEW.canary <> OLD.canary
  OR NEW.halt_percent <> OLD.halt_percent OR NEW.interval_ns <> OLD.interval_ns OR NEW.expires_at <> OLD.expires_at
  OR NEW.second_person <> OLD.second_person
  OR (OLD.approver IS NOT NULL AND NEW.approver IS NOT OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state))
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive
BEGIN SELECT RAISE(ABORT, 'redrive: a redrive is kept'); END;
CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive_item
WHEN NEW.dead_letter <> OLD.dead_letter OR NEW.seq <> OLD.seq OR NEW.redrive <> OLD.redrive
  OR NOT (OLD.state = 'to_go' AND NEW.state IN ('under_way', 'skipped')
          OR OLD.state = 'under_way' AND NEW.state IN ('to_go', 'delivered', 'failed', 'skipped'))
BEGIN SELECT RAISE(ABORT, 'redrive: an item goes out once and ends once'); END;
CREATE TRIGGER redrive_item_frozen BEFORE INSERT ON redrive_item
WHEN (SELECT state FROM redrive WHERE redrive = NEW.redrive) IS NOT 'freezing'
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
BEGIN SELECT RAISE(ABORT, 'redrive: an item is kept'); END;

-- A dead letter whose delivery was brought back is open again where nothing was attempted.
CREATE INDEX dead_letter_redriven ON dead_letter (dead_letter) WHERE state = 'redriven';
DROP TRIGGER dead_letter_evidence;
CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON dead_letter
WHEN NEW.seq IS NOT OLD.seq OR NEW.generation IS NOT OLD.generation OR NEW.cause IS NOT OLD.cause
  OR NEW.category IS NOT OLD.category OR NEW.attempts IS NOT OLD.attempts OR NEW.died_at IS NOT OLD.died_at
  OR NEW.first_at IS NOT OLD.first_at OR NEW.last_at IS NOT OLD.last_at OR NEW.tenant IS NOT OLD.tenant
  OR NEW.destination IS NOT OLD.destination OR NEW.handler IS NOT OLD.handler OR NEW.scope IS NOT OLD.scope
  OR NEW.ambiguous IS NOT OLD.ambiguous OR NEW.policy_version IS NOT OLD.policy_version
  OR (OLD.state <> 'open' AND NOT (OLD.state = 'redriven' AND NEW.state = 'open'))
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence; only its state changes, and closed is final'); END;
