BEGIN TRANSACTION;
CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  state      TEXT NOT NULL,                   -- JSON
  notice     TEXT,                            -- JSON: the group's latest notice
  notice_seq INTEGER                          -- the job that sends it
) STRICT;
INSERT INTO "alert_group" VALUES('sequence_stopped sequence','{"name": "sequence_stopped sequence", "conditions": {"blk_c842891ec8884673": {"first_seen_at": 1799405197000000, "resolve_after_us": 30000000, "missing_since": null, "alert_id": "alr_3e8464687667831a"}}, "ended": {}, "alerts": {"alr_3e8464687667831a": {"id": "alr_3e8464687667831a", "status": "opened", "confirmed": true, "environment": "development", "at": "2027-01-08T10:47:37.000000Z", "code": "sequence_stopped", "summary": "sequence ''order-1'' of tenant globex is stopped by dead letter dlv_6770e4p5np6qzqnamxm9s0k0c4", "count": 1, "waiting": 1, "since_at": "2027-01-08T10:46:37.000000Z", "remedy": "cancel the dead letter, or fix its cause and recover it", "command": "redrive recover dlv_6770e4p5np6qzqnamxm9s0k0c4 --include-retryable --reason fixed", "blockers": [{"id": "blk_c842891ec8884673", "code": "sequence_stopped", "severity": "incident", "scope": "sequence", "name": "order-1", "tenant": "globex", "since_at": "2027-01-08T10:46:37.000000Z", "waiting": {"count": 1, "more": false}, "summary": "sequence ''order-1'' of tenant globex is stopped by dead letter dlv_6770e4p5np6qzqnamxm9s0k0c4", "remedy": "cancel the dead letter, or fix its cause and recover it", "command": "redrive recover dlv_6770e4p5np6qzqnamxm9s0k0c4 --include-retryable --reason fixed", "delivery": "dlv_6770e4p5np6qzqnamxm9s0k0c4"}]}}, "bucket_full_at": 1799406157000000}','{"id": "alr_3e8464687667831a", "status": "opened", "confirmed": true, "environment": "development", "at": "2027-01-08T10:47:37.000000Z", "code": "sequence_stopped", "summary": "sequence ''order-1'' of tenant globex is stopped by dead letter dlv_6770e4p5np6qzqnamxm9s0k0c4", "count": 1, "waiting": 1, "since_at": "2027-01-08T10:46:37.000000Z", "remedy": "cancel the dead letter, or fix its cause and recover it", "command": "redrive recover dlv_6770e4p5np6qzqnamxm9s0k0c4 --include-retryable --reason fixed", "blockers": [{"id": "blk_c842891ec8884673", "code": "sequence_stopped", "severity": "incident", "scope": "sequence", "name": "order-1", "tenant": "globex", "since_at": "2027-01-08T10:46:37.000000Z", "waiting": {"count": 1, "more": false}, "summary": "sequence ''order-1'' of tenant globex is stopped by dead letter dlv_6770e4p5np6qzqnamxm9s0k0c4", "remedy": "cancel the dead letter, or fix its cause and recover it", "command": "redrive recover dlv_6770e4p5np6qzqnamxm9s0k0c4 --include-retryable --reason fixed", "delivery": "dlv_6770e4p5np6qzqnamxm9s0k0c4"}]}',3);
CREATE TABLE attempt (
  seq         INTEGER NOT NULL,
  fence       INTEGER NOT NULL,
  generation  INTEGER NOT NULL,
  number      INTEGER NOT NULL CHECK (number >= 1),
  worker      INTEGER,
  started_at  INTEGER NOT NULL,
  ended_at    INTEGER NOT NULL,
  duration    INTEGER NOT NULL,            -- microseconds, by the worker's monotonic clock
  outcome     TEXT    NOT NULL,
  category    TEXT    NOT NULL,
  status      INTEGER,
  retry_after INTEGER,                     -- microseconds that the target asked for
  next_at     INTEGER,                     -- the retry that this attempt scheduled
  deferrals   INTEGER NOT NULL DEFAULT 0,  -- uncharged reservations between the attempt before and this one
  flags       INTEGER NOT NULL DEFAULT 0,
  excerpt     TEXT, location TEXT, message TEXT, stack INTEGER,
  PRIMARY KEY (seq, fence)
) STRICT, WITHOUT ROWID;
INSERT INTO "attempt" VALUES(1,1,0,1,1,1799405197000000,1799405197000000,2553,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:40 in charge',NULL,8266512677805308406);
INSERT INTO "attempt" VALUES(3,1,0,1,0,1799405257000000,1799405257000000,713,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,4,1799408798334554,1799408798347537,6923,'retryable','handler_error',NULL,NULL,1799412398347537,0,0,'ConnectionError','shop.py:45 in mail',NULL,8948515862933851549);
INSERT INTO "attempt" VALUES(5,2,0,2,5,1799408798532279,1799408798538983,1672,'retryable','handler_error',NULL,NULL,NULL,0,0,'ConnectionError','shop.py:45 in mail',NULL,8948515862933851549);
INSERT INTO "attempt" VALUES(5,3,1,1,6,1799408798636612,1799408798638311,450,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,7,1799408798832502,1799408798844558,6262,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,8,1799408800332603,1799408800356313,15879,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,8,1799408800295041,1799408800322893,9075,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:40 in charge',NULL,8266512677805308406);
INSERT INTO "attempt" VALUES(8,2,1,1,9,1799408803813646,1799408803818640,332,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,8,1799408800360862,1799408800366295,1315,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:40 in charge',NULL,8266512677805308406);
INSERT INTO "attempt" VALUES(10,1,0,1,8,1799408800366295,1799408800374939,1431,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:40 in charge',NULL,8266512677805308406);
INSERT INTO "attempt" VALUES(12,1,0,1,9,1799408803698692,1799408803703357,616,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,9,1799408803734406,1799408803757769,19733,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(15,1,0,1,9,1799408803512214,1799408803694168,174218,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,9,1799408803759344,1799408803779396,18080,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,10,1799408806488018,1799408806500605,4542,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
CREATE TABLE audit (
  audit  INTEGER NOT NULL PRIMARY KEY,
  at     INTEGER NOT NULL,
  actor  TEXT    NOT NULL,
  action TEXT    NOT NULL,
  target TEXT    NOT NULL,
  reason TEXT,
  before TEXT,
  after  TEXT,
  digest BLOB    NOT NULL
, role TEXT, source TEXT, tenant TEXT) STRICT;
INSERT INTO "audit" VALUES(1,1799408798107851,'ann','destination.add','dst_2z5647xrhf45jskzb5g89p5fr0',NULL,NULL,'{"url": "http://127.0.0.1:16760/...", "event_types": ["*"], "allow_http": true}',X'4F8CB1A14A3211DF9124F307445E4AAD5D4A7D6546D14B6919D02386C6509004','admin','cli','globex');
INSERT INTO "audit" VALUES(2,1799408798272205,'library','delivery.cancelled','dlv_01mbthyjgw3hp401rm699nw2ww','cancelled by the application','waiting','cancelled',X'C134E5A4DB6567FA50967FF9AD06349560D851CA77ED53C5C7D8D4AE0BE845DB',NULL,NULL,'default');
INSERT INTO "audit" VALUES(3,1799408798476911,'library','deliveries.retried','dlv_01mbthyjj4hxkznkq9rb214s3e','too soon',NULL,'{"deliveries": 1, "selection": {"handler": "mail", "dispositions": ["waiting"]}, "rate": "10/s"}',X'19965A0A97882D22082EC025BC0FDADAD01D503FB08EE3A446CC4A8C78BEE593',NULL,NULL,'default');
INSERT INTO "audit" VALUES(4,1799408798480506,'library','recovery.started','recovery 9ac690d8b3803f61','too soon',NULL,'{"selection": {"handler": "mail"}, "retried": 1, "replay": null, "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'892ABE236BF2D7CC2B91EBE9E647107258506D0BB5B0B91D6A5147A1A96E3946',NULL,NULL,'');
INSERT INTO "audit" VALUES(5,1799408798590373,'library','redrive.plan','rdr_5ej6607ks7fmx50h4cqrntpyfd','fixed',NULL,'{"digest": "2dc16c3f0fa9b220937dc4e4c2918437abf0fa203dbf009a71aada7dacbb5e48", "selected": 1, "rate": "10/s", "canary": 20, "retryable": 1}',X'F144B797D8B36CC2FE6E698F9A8A2F8E857CFDB289B177BA842A25D0C1ECA472',NULL,NULL,'default');
INSERT INTO "audit" VALUES(6,1799408798590373,'library','redrive.start','rdr_5ej6607ks7fmx50h4cqrntpyfd','fixed',NULL,'{"digest": "2dc16c3f0fa9b220937dc4e4c2918437abf0fa203dbf009a71aada7dacbb5e48", "rate": "10/s"}',X'3F25B7AAF5F4A2C0236E661C5A61014B753AE77E933EFE6C1CBDFF4BDCCDACE6',NULL,NULL,'default');
INSERT INTO "audit" VALUES(7,1799408798595171,'library','recovery.started','recovery 8334a11786dba556','fixed',NULL,'{"selection": {"handler": "mail"}, "retried": 0, "replay": "rdr_5ej6607ks7fmx50h4cqrntpyfd", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'ED4DAB41A1ACF77654D2175C5E9E156AF3A4067763C8981E20F114A0517CB9CE',NULL,NULL,'');
INSERT INTO "audit" VALUES(8,1799408798644900,'redrive','redrive.done','rdr_5ej6607ks7fmx50h4cqrntpyfd',NULL,NULL,'{"digest": "2dc16c3f0fa9b220937dc4e4c2918437abf0fa203dbf009a71aada7dacbb5e48", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'63FC589DA6E9DB9A0AB29E0D53F022E19C884F1F90CDFA82714FB48F5F8F6086',NULL,NULL,'default');
INSERT INTO "audit" VALUES(9,1799408799068770,'ann','redrive.plan','rdr_3hg58ebnrra3r3pwznbx1n5bze','restored',NULL,'{"digest": "f8ea6e6c624aa655985a91801085431606876b444599b99bc206dadf7caf8834", "selected": 1, "rate": "10/s", "canary": 20}',X'E57E058EBFE50C14A1D8DD8B71EE08B35755093E31FF5FB41B65B974C8E9A629','admin','cli','globex');
INSERT INTO "audit" VALUES(10,1799408799068770,'ann','redrive.start','rdr_3hg58ebnrra3r3pwznbx1n5bze','restored',NULL,'{"digest": "f8ea6e6c624aa655985a91801085431606876b444599b99bc206dadf7caf8834", "rate": "10/s"}',X'31CEF6C513D5FA78236DDF9FB00CF578522C35C5EC8E44AA2AE3334F3157B7CF','admin','cli','globex');
INSERT INTO "audit" VALUES(11,1799408800406333,'redrive','redrive.done','rdr_3hg58ebnrra3r3pwznbx1n5bze',NULL,NULL,'{"digest": "f8ea6e6c624aa655985a91801085431606876b444599b99bc206dadf7caf8834", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'2C96E47981C224CFEBFEF3C789EC48CD578452FE0E37A25C3A74724C0DEAF23C',NULL,NULL,'globex');
INSERT INTO "audit" VALUES(12,1799408800957297,'ann','redrive.plan','rdr_6ptbav9ab5z2w8vtytnck92hms','fixed',NULL,'{"digest": "4768362ff5d6b04b23e577828fb1fde4defd5a639db7379493acadb90689cae9", "selected": 1, "rate": "10/s", "canary": 20}',X'C3BEE0CD85A5FD0988579A73AE62747213F6E039FFECC5B2DB5A54E0D8CA57A0','admin','cli','acme');
INSERT INTO "audit" VALUES(13,1799408800957297,'ann','redrive.start','rdr_6ptbav9ab5z2w8vtytnck92hms','fixed',NULL,'{"digest": "4768362ff5d6b04b23e577828fb1fde4defd5a639db7379493acadb90689cae9", "rate": "10/s"}',X'AA9DEEAD047702E1F40F02A716A201D9AA05EA48EE4A8D672EC7591A4EC41BFE','admin','cli','acme');
INSERT INTO "audit" VALUES(14,1799408800967717,'ann','recovery.started','recovery 7ba5c4d449b62e96','fixed',NULL,'{"selection": {"ids": 1}, "retried": 0, "replay": "rdr_6ptbav9ab5z2w8vtytnck92hms", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'452C8C2559CD51C77DED32542A707B40DE40D5895CDEEA728BD4EDAF8BE40CEF','admin','cli','');
INSERT INTO "audit" VALUES(15,1799408801202395,'ann','dead.corrected','dlv_3kngjvdp0k2whvkyvnsvh61whx','typo',NULL,'{"delivery": "dlv_0jcgz87yqqg1vzrkqx96kc13yx"}',X'3F41BB2D949A2CF37406CC53C64FC9DC16919EDFB7AE972FBDBF52591FC8C991','admin','cli','acme');
INSERT INTO "audit" VALUES(16,1799408801356869,'ann','dead.discarded','dead letters','test',NULL,'{"dead_letters": 1, "asked": {"tenant": "acme", "state": "open", "key": "test", "generations": 3}}',X'38128E80E48F3101CD3DEA112F3EECD46C8DACEFE5E27702202B53B258A07506','admin','cli','acme');
INSERT INTO "audit" VALUES(17,1799408801616481,'ann','delivery.held','dlv_00jx0abzh13pyh95z4cqf89nv1','review','waiting','held',X'BE90DC15B1FD9EF4FCEA60DB9E71B0B1C86B1DFBA25482C8527930368D8B5DF5','admin','cli','acme');
INSERT INTO "audit" VALUES(18,1799408801726813,'ann','delivery.released','dlv_00jx0abzh13pyh95z4cqf89nv1','reviewed','held','waiting',X'E62317117C0A02AF14338D8E7743EA5EB8DBC8DD8B81F5195E3287A482690170','admin','cli','acme');
INSERT INTO "audit" VALUES(19,1799408801857693,'ann','delivery.cancelled','dlv_00jx0abzh13pyh95z4cqf89nv1','withdrawn','waiting','cancelled',X'8F0ACED2FE8051622B90704EBEB636E927145DEAADBD24719A3CCB84A7E51826','admin','cli','acme');
INSERT INTO "audit" VALUES(20,1799408803090635,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'9D989EAF2161AEA294495FF347F862D1556BC7850AF90315BDE53D4431483A3F','admin','cli','');
INSERT INTO "audit" VALUES(21,1799408803834160,'redrive','redrive.done','rdr_6ptbav9ab5z2w8vtytnck92hms',NULL,NULL,'{"digest": "4768362ff5d6b04b23e577828fb1fde4defd5a639db7379493acadb90689cae9", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'823C56A9C10689BFBB1AA404D721AAAAE7B31130C774EF7BDCAD7DCE9F1A9149',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(22,1799408804504177,'ann','token.sessions_revoked','tenant acme','left',NULL,'{"tenants": ["acme"], "user": "bob", "links": 0, "sessions": 0}',X'1E0754FE5ADF2BDFB5DCDEB3B2795F472D58BB1ECA88C36F2AE200F4517A6EC6','admin','cli','acme');
INSERT INTO "audit" VALUES(23,1799408804759395,'library','token.created','token admin',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-08T11:46:44.759395Z"}',X'4997CD698F5CC54BAF5C4E47BBABE5479E24762E7B5204D6227D99A6B135D81D',NULL,NULL,'');
INSERT INTO "audit" VALUES(24,1799408805265493,'ann','sweep.erase','sweep archives','ticket 1',NULL,'{"tenants": ["acme"], "table": "note", "columns": ["id"]}',X'0ED22307544E96B726627B969F89CA177021D62B058702653974E9845F439DCA','admin','cli','acme');
INSERT INTO "audit" VALUES(25,1799408805359165,'ann','sweep.erased','sweep archives','ticket 1',NULL,'{"tenants": ["acme"], "table": "note", "columns": ["id"], "erased": 1, "remaining": 0, "problems": 0}',X'CF635358237E55A3DFF2E0EA49695024CA2C43AC9CA452EB404A2835D9C220A7','admin','cli','acme');
INSERT INTO "audit" VALUES(26,1799408805534955,'ann','sweep.restore','sweep notes:2026-01-01T00:00Z','mistake',NULL,'{"tenants": ["acme"], "discard_dropped_columns": false, "allow_cross_tenant": false, "allow_incomplete": false, "triggers": "skip", "values": [], "rename_tables": {}, "rename_columns": {}}',X'189AA52E2AEBFBC13BC502A5C36476888074DAB7C338C11E712515F7B095FAE0','admin','cli','acme');
INSERT INTO "audit" VALUES(27,1799408805635789,'ann','sweep.restored','sweep notes:2026-01-01T00:00Z','mistake',NULL,'{"tenants": ["acme"], "restored": 1, "rows": {"note": 1}, "conflicted": 0}',X'2849828C29E2265D59EAC74F9A0920802049DEB886E963A648348593C30656F1','admin','cli','acme');
INSERT INTO "audit" VALUES(28,1799408805838742,'[erased]','gate.paused','[erased]',NULL,NULL,NULL,X'F48A3062F4F3418284F52EC3E7DEB28459EB696C21F8CB2DBE671425828ABEFE','admin','cli','');
INSERT INTO "audit" VALUES(29,1799408805838742,'ann','tenant.erasure_started','tenant hooli','ticket 2',NULL,NULL,X'9BF40F8E47ACA8017C1D6AF31179752BD1D072DB35E25C74F8C5620521C77889','admin','cli','');
INSERT INTO "audit" VALUES(30,1799408806028907,'ann','tenant.redacted','audit log','ticket 2',NULL,'{"tenant": "hooli", "seals": {"28": "688778e0c21ca48ce3395cb46461820e2a9d8d9c0cd80c384053af60c32a722c"}}',X'FE2F99E5B2BD0F2675FA207D38679A504231997CC1A3D13B2AE33C1CD37B9622','admin','cli','');
INSERT INTO "audit" VALUES(31,1799408806028907,'ann','tenant.erased','tenant hooli','ticket 2',NULL,'{"deliveries": 2, "events": 0, "destinations": 0, "schedules": 0, "batches": 0, "replays": 0, "tokens": 0, "audit_entries": 1, "archived_records": 1}',X'0E2B594D818DB42281FFE739059C45ABD719D8C744616A89DDBF3959420B93D1','admin','cli','');
INSERT INTO "audit" VALUES(32,1799408806349378,'library','limit.set','tenant initech',NULL,NULL,'{"burst": 1, "rate": "1/h", "weight": 1, "when_full": "refuse"}',X'B53C4B81BD4CFF92606DD0D44245EEBFE1CF260ED153E017FEDA5001C49F2A64',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(33,1799408806708304,'library','schedule.created','schedule globex/hourly',NULL,NULL,'{"handler": "webhook", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0, "event_type": "stock.count", "destination": "orders", "version": 4}',X'9B37AE375FAA589CB7C76844326D077E11BF0B8947ADE12818C144FAD4D48CE4',NULL,NULL,'globex');
INSERT INTO "audit" VALUES(34,1799408806797427,'library','gate.paused','tenant umbrella','tenant is being erased',NULL,'{"age": "run", "pause": 1, "until": null}',X'888403482D3DC93E51C242556791368268B6AF30BC6919FA23542006551F0D7B',NULL,NULL,'umbrella');
INSERT INTO "audit" VALUES(35,1799408806797427,'library','tenant.erasure_started','tenant umbrella','ticket 3',NULL,NULL,X'4AF99C8D88F1E10788D23DFF2D3575A85D0049B0BB21F60E9DABD204EA0875AC',NULL,NULL,'');
CREATE TABLE batch (
  batch         INTEGER NOT NULL PRIMARY KEY,
  batch_id      BLOB    NOT NULL UNIQUE CHECK (length(batch_id) = 16),
  tenant        TEXT    NOT NULL,
  key           TEXT,              -- null if the batch has no idempotency key
  handler       TEXT,              -- of the first member
  digest        BLOB    NOT NULL,  -- of the first members and the callbacks, to detect a reused key
  created_at    INTEGER NOT NULL,
  completed_at  INTEGER,           -- when all members were first seen to be finished
  succeeded_at  INTEGER,
  cancelled_at  INTEGER,
  cancelled_by  TEXT,
  cancel_reason TEXT,
  closed_at     INTEGER,           -- from then on, no member is added and no callback is enqueued
  counts        TEXT,              -- JSON array of the members in each state at closed_at
  purged_at     INTEGER            -- when retention began to delete the members
) STRICT;
CREATE TABLE batch_callback (
  batch       INTEGER NOT NULL,
  name        TEXT    NOT NULL CHECK (name IN ('on_success', 'on_complete')),
  handler     TEXT    NOT NULL,
  request     TEXT,  -- JSON, see ledger/tables/stored_request.py. Null once it is enqueued or the batch is closed
  enqueued_at INTEGER,
  seq         INTEGER,
  delivery_id BLOB,
  PRIMARY KEY (batch, name)
) STRICT;
CREATE TABLE batch_member (
  batch       INTEGER NOT NULL,
  member      INTEGER NOT NULL PRIMARY KEY,  -- the order of the results
  seq         INTEGER NOT NULL,
  delivery_id BLOB    NOT NULL,
  handler     TEXT    NOT NULL,
  disposition INTEGER,  -- this and the next two are copied here when retention deletes the delivery, or set by a late success
  value       TEXT,
  omitted     TEXT, is_shared INTEGER,
  UNIQUE (seq, batch)
) STRICT;
CREATE TABLE batch_watch (
  batch  INTEGER NOT NULL PRIMARY KEY,
  awaits INTEGER NOT NULL,  -- 0 the member's end, 1 its replay, 2 the cancellation of all members
  seq    INTEGER NOT NULL
, armed_seq INTEGER) STRICT;
CREATE TABLE bookmark (id INTEGER PRIMARY KEY, note_id INTEGER REFERENCES note);
INSERT INTO "bookmark" VALUES(1,1);
INSERT INTO "bookmark" VALUES(3,NULL);
CREATE TABLE breaker_window (
  destination TEXT    NOT NULL PRIMARY KEY,
  from_at     INTEGER NOT NULL,
  succeeded   INTEGER NOT NULL,
  failed      INTEGER NOT NULL
, evidence TEXT, search_cursor TEXT, searched_seq INTEGER, search_at INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1799408806797427);
CREATE TABLE dead_letter (
  dead_letter    INTEGER NOT NULL PRIMARY KEY,
  seq            INTEGER NOT NULL,
  generation     INTEGER NOT NULL,
  state          TEXT    NOT NULL DEFAULT 'open' CHECK (state IN ('open', 'redriven', 'discarded')),
  handler        TEXT    NOT NULL,
  tenant         TEXT    NOT NULL,
  scope          TEXT,
  destination    TEXT    NOT NULL,
  cause          TEXT    NOT NULL,
  category       TEXT    NOT NULL,
  attempts       INTEGER NOT NULL,
  first_at       INTEGER,                  -- first and last attempt of the generation
  last_at        INTEGER,
  ambiguous      INTEGER NOT NULL,
  policy_version INTEGER NOT NULL,
  died_at        INTEGER NOT NULL,
  UNIQUE (seq, generation)
) STRICT;
INSERT INTO "dead_letter" VALUES(1,1,0,'open','charge','globex',NULL,'','permanent','rejected',1,1799405197000000,1799405197000000,0,8650037798731186029,1799405197000000);
INSERT INTO "dead_letter" VALUES(2,5,0,'redriven','mail','default',NULL,'','attempts_exhausted','handler_error',2,1799408798334554,1799408798538983,1,7002144942863763336,1799408798538983);
INSERT INTO "dead_letter" VALUES(3,8,0,'redriven','charge','acme',NULL,'','permanent','rejected',1,1799408800295041,1799408800322893,0,8650037798731186029,1799408800322893);
INSERT INTO "dead_letter" VALUES(4,9,0,'discarded','charge','acme',NULL,'','permanent','rejected',1,1799408800360862,1799408800366295,0,8650037798731186029,1799408800366295);
INSERT INTO "dead_letter" VALUES(5,10,0,'discarded','charge','acme',NULL,'','permanent','rejected',1,1799408800366295,1799408800374939,0,8650037798731186029,1799408800374939);
CREATE TABLE delivery (
  seq              INTEGER NOT NULL PRIMARY KEY,
  delivery_id      BLOB    NOT NULL,
  handler          TEXT    NOT NULL,
  tenant           TEXT    NOT NULL,
  scope            TEXT,
  destination      TEXT    NOT NULL,
  key              TEXT    NOT NULL,
  event_seq        INTEGER,                -- the payload is the event's ...
  payload          BLOB,                   -- ... or inline
  content_type     TEXT    NOT NULL,
  envelope_version INTEGER NOT NULL,
  policy_version   INTEGER NOT NULL,
  max_attempts     INTEGER NOT NULL,       -- the first budget
  deadline_at      INTEGER NOT NULL,
  first_queued_at  INTEGER NOT NULL,
  first_due_at     INTEGER NOT NULL,
  first_hold       INTEGER NOT NULL DEFAULT 0, parent BLOB, if_pending TEXT,
  CHECK ((event_seq IS NULL) <> (payload IS NULL))
) STRICT;
INSERT INTO "delivery" VALUES(1,X'C7381C4B16B635FF7AAA9DA272098184','charge','globex',NULL,'','deposit',NULL,X'7B22616D6F756E74223A357D','application/json',1,8650037798731186029,24,1799577997000000,1799405197000000,1799405197000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'957DB6810244959F2370464006DB4178','charge','globex',NULL,'','balance',NULL,X'7B22616D6F756E74223A357D','application/json',1,8650037798731186029,24,1799577997000000,1799405197000000,1799405197000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'01A2F51F4805DE53D0AD6747BDACEB8E','redrive.alert','redrive.alerts',NULL,'','01a2f51f4805de53d0ad6747bdaceb8e',NULL,X'7B22616C657274223A22616C725F33653834363436383736363738333161222C22737461747573223A226F70656E6564227D','application/json',1,5825019490208658373,1000,1799491657000000,1799405257000000,1799405257000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'01A2F51F4A1C1C6C40071432535E0B9C','charge','default',NULL,'','01a2f51f4a1c1c6c40071432535e0b9c',NULL,X'7B22616D6F756E74223A317D','application/json',1,8650037798731186029,24,1799581598267808,1799408798267808,1799408798267808,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'01A2F51F4A448F67FACEE9C2C412646E','mail','default',NULL,'','01a2f51f4a448f67facee9c2c412646e',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,7002144942863763336,2,1799581598276495,1799408798276495,1799408798276495,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'B535E94F5CF801A910C272976B854477','webhook','globex',NULL,'dst_2z5647xrhf45jskzb5g89p5fr0','01a2f51f4c1430376cec0d1ac95c5ece',1,NULL,'application/json',1,2973221980644504153,24,1800013598771518,1799408798771518,1799408798771518,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'D572D3E359F7D0142783EACB270C1A86','webhook','globex',NULL,'dst_2z5647xrhf45jskzb5g89p5fr0','01a2f51f4c1430376cec0d1ac95c5ece',1,NULL,'application/json',1,6933788577945102183,3,1800013599075682,1799408799075682,1799408799075682,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'E21FB96AC9E552002FE4736D99CDD18D','charge','acme',NULL,'','renewal',NULL,X'7B22616D6F756E74223A317D','application/json',1,8650037798731186029,24,1799581600205829,1799408800205829,1799408800205829,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'73AC25B6D8131723B9FB75CEE260F23D','charge','acme',NULL,'','typo',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,8650037798731186029,24,1799581600213423,1799408800213423,1799408800213423,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'9F1FA6FDC116D3CFE994731DF5CC913E','charge','acme',NULL,'','test',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,8650037798731186029,24,1799581600217502,1799408800217502,1799408800217502,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'12643E83FAF78077FC4EFD49A6C08FDD','charge','acme',NULL,'','redrive/corrected/dlv_3kngjvdp0k2whvkyvnsvh61whx',NULL,X'7B22616D6F756E74223A317D','application/json',1,8650037798731186029,24,1799581601202395,1799408801202395,1799408801202395,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'009740A5FE211DBD1497E465DE84D761','charge','acme',NULL,'','withdrawn',NULL,X'7B22616D6F756E74223A327D','application/json',1,8650037798731186029,24,1799581601508247,1799408801508247,1799408801508247,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944803211674,1799408803211674,1799408803211674,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'99D6224D6322A14100F1D727061444DE','cleanup','globex',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944803211674,1799408803211674,1799408803211674,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'E6C3C628B722318C040C5AE6A81C86F4','cleanup','umbrella',NULL,'notes','notes:2026-01-01T00:00Z/4',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944803211674,1799408803211674,1799408803211674,0,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'18E23088A1DF01B0E949E84B6497AB4F','webhook','globex',NULL,'dst_2z5647xrhf45jskzb5g89p5fr0','cli',2,NULL,'application/json',1,2973221980644504153,24,1800017204652914,1799408804652914,1799412404652914,0,NULL,NULL);
INSERT INTO "delivery" VALUES(19,X'E4BC746F2679F439DD83A0B15D78B70C','webhook','globex',NULL,'dst_2z5647xrhf45jskzb5g89p5fr0','remote',3,NULL,'application/json',1,2973221980644504153,24,1800017204846719,1799408804846719,1799412404846719,0,NULL,NULL);
INSERT INTO "delivery" VALUES(20,X'FE9A6F9CA6D33AF05D600ADE2B2C0F55','charge','initech',NULL,'','limited-0',NULL,X'7B22616D6F756E74223A307D','application/json',1,8650037798731186029,24,1799581606355969,1799408806355969,1799408806355969,0,NULL,NULL);
INSERT INTO "delivery" VALUES(21,X'2B629336A23503E45C5F733DA0DD4F13','charge','initech',NULL,'','limited-1',NULL,X'7B22616D6F756E74223A317D','application/json',1,8650037798731186029,24,1799581606364559,1799408806364559,1799408806364559,0,NULL,NULL);
INSERT INTO "delivery" VALUES(22,X'9102D12502EC409EEAB916ADFE660D3E','charge','initech',NULL,'','limited-2',NULL,X'7B22616D6F756E74223A327D','application/json',1,8650037798731186029,24,1799581606366851,1799408806366851,1799408806366851,0,NULL,NULL);
INSERT INTO "delivery" VALUES(23,X'1C9F983809B990C6616FDD1E903A28D6','charge','initech',NULL,'','limited-3',NULL,X'7B22616D6F756E74223A337D','application/json',1,8650037798731186029,24,1799581606373015,1799408806373015,1799408806373015,0,NULL,NULL);
INSERT INTO "delivery" VALUES(24,X'17CE3A4C009A027D96A19199C1C70273','charge','umbrella',NULL,'','erased',NULL,X'7B22616D6F756E74223A317D','application/json',1,8650037798731186029,24,1799581606712827,1799408806712827,1799408806712827,0,NULL,NULL);
CREATE TABLE delivery_state (
  seq              INTEGER NOT NULL PRIMARY KEY,
  route            INTEGER NOT NULL,       -- (handler, envelope version): who can execute it
  flow             INTEGER NOT NULL,       -- (route, destination, tenant): the unit of fairness
  lane             INTEGER NOT NULL CHECK (lane BETWEEN 0 AND 2),
  priority         INTEGER NOT NULL CHECK (priority BETWEEN 0 AND 3),
  disposition      INTEGER NOT NULL CHECK (disposition BETWEEN 0 AND 5),
  hold             INTEGER NOT NULL DEFAULT 0,
  generation       INTEGER NOT NULL CHECK (generation >= 0),
  attempt          INTEGER NOT NULL CHECK (attempt BETWEEN 0 AND max_attempts),
  max_attempts     INTEGER NOT NULL CHECK (max_attempts BETWEEN 1 AND 1000),
  deadline_at      INTEGER NOT NULL,
  available_at     INTEGER NOT NULL,
  fence            INTEGER NOT NULL CHECK (fence >= 0),
  leased_by        INTEGER,
  leased_until     INTEGER,
  started_at       INTEGER,
  deferrals        INTEGER NOT NULL DEFAULT 0,   -- uncharged reservations since the last charged one
  own_faults       INTEGER NOT NULL DEFAULT 0,   -- of those, the ones that were our own fault, in a row
  ambiguous        INTEGER NOT NULL DEFAULT 0 CHECK (ambiguous IN (0, 1)),
  cancel_requested INTEGER NOT NULL DEFAULT 0 CHECK (cancel_requested IN (0, 1)),
  last_category    TEXT, share INTEGER NOT NULL DEFAULT 0, stage INTEGER NOT NULL DEFAULT 0, blocked_us INTEGER, blocked_at INTEGER, is_watched INTEGER,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(1,739106243005960761,2689718553188799325,0,2,4,0,0,1,24,1799577997000000,1799405197000000,1,NULL,NULL,NULL,0,0,0,0,'rejected',2078065776465099072,0,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,739106243005960761,2689718553188799325,0,2,0,3,0,0,24,31799577997000000,1799405197000000,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1799405197000000,NULL);
INSERT INTO "delivery_state" VALUES(3,4165893662003222052,6552435658584607599,0,2,2,0,0,1,1000,1799491657000000,1799405257000000,1,NULL,NULL,NULL,0,0,0,0,'ok',3146108196063062028,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(4,739106243005960761,8085586666137463685,0,2,5,0,0,0,24,1799581598267808,1799408798267808,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(5,8769557094559502265,1993379564262948195,2,2,2,0,1,1,2,1799581598631971,1799408798631971,3,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,6719790070643480654,9178177948900396633,0,2,2,0,0,1,24,1800013598771518,1799408798771518,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,6719790070643480654,9178177948900396633,0,3,2,0,0,1,3,1800013599075682,1799408799075682,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,739106243005960761,6334668050736621745,2,2,2,0,1,1,3,1799581603803425,1799408803803425,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,739106243005960761,6334668050736621745,0,2,4,0,0,1,24,1799581600213423,1799408800213423,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,739106243005960761,6334668050736621745,0,2,4,0,0,1,24,1799581600217502,1799408800217502,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1799581601202395,1799408801202395,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(13,739106243005960761,6334668050736621745,0,2,5,0,0,0,24,1799581601508247,1799408801508247,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830944803211674,1799408803211674,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,4226838477263479677,3078560803311976690,0,2,2,0,0,1,24,1830944803211674,1799408803211674,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,4226838477263479677,2632823124320200197,0,2,2,0,0,1,24,1830944803211674,1799408803211674,1,NULL,NULL,NULL,0,0,0,0,'ok',7351424393094370573,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,6719790070643480654,9178177948900396633,0,2,0,0,0,0,24,1800017204652914,1799412404652914,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(19,6719790070643480654,9178177948900396633,0,2,0,0,0,0,24,1800017204846719,1799412404846719,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(20,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1799581606355969,1799408806355969,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(21,739106243005960761,3754152202110015385,0,2,0,0,0,0,24,1799581606364559,1799408806364559,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(22,739106243005960761,3754152202110015385,0,2,0,0,0,0,24,1799581606366851,1799408806366851,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(23,739106243005960761,3754152202110015385,0,2,0,0,0,0,24,1799581606373015,1799408806373015,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(24,739106243005960761,8894093063900118654,0,2,0,0,0,0,24,1799581606712827,1799408806712827,0,NULL,NULL,NULL,0,0,0,0,NULL,7351424393094370573,0,NULL,NULL,NULL);
CREATE TABLE destination (
  destination_id TEXT    NOT NULL PRIMARY KEY,   -- immutable: it enters delivery IDs
  tenant         TEXT    NOT NULL,
  name           TEXT    NOT NULL,
  scope          TEXT,
  url            TEXT    NOT NULL,
  enabled        INTEGER NOT NULL CHECK (enabled IN (0, 1)),
  settings       TEXT    NOT NULL,               -- JSON; secrets by reference only
  disabled_at    INTEGER,
  disabled_why   TEXT,
  created_at     INTEGER NOT NULL,
  updated_at     INTEGER NOT NULL, credential TEXT, announced_at INTEGER, probe_at INTEGER, probe_seq INTEGER,
  UNIQUE (tenant, name)
) STRICT;
INSERT INTO "destination" VALUES('dst_2z5647xrhf45jskzb5g89p5fr0','globex','orders',NULL,'http://127.0.0.1:16760/hook',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1799408798107851,1799408798107851,NULL,NULL,NULL,NULL);
CREATE TABLE endpoint_quota (
  tenant     TEXT    NOT NULL,
  action     TEXT    NOT NULL,
  full_at_ns INTEGER NOT NULL,
  PRIMARY KEY (tenant, action)
) STRICT, WITHOUT ROWID;
CREATE TABLE endpoint_template (
  one  INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  spec TEXT    NOT NULL                       -- JSON
) STRICT;
CREATE TABLE error_stack (
  stack   INTEGER NOT NULL PRIMARY KEY,  -- digest of frames
  seq     INTEGER NOT NULL,              -- one delivery that refers to it, for retention
  used_at INTEGER NOT NULL,              -- when an attempt last referred to it, to within an hour
  frames  TEXT    NOT NULL               -- JSON, see domain/stack.py
) STRICT;
INSERT INTO "error_stack" VALUES(8266512677805308406,8,1799408800322893,'[["redrive.domain.signals.Permanent","raised",[["shop.py",40,"charge",true,0]]]]');
INSERT INTO "error_stack" VALUES(8948515862933851549,5,1799408798347537,'[["ConnectionError","raised",[["shop.py",45,"mail",true,0]]]]');
CREATE TABLE event (
  event_seq        INTEGER NOT NULL PRIMARY KEY,
  event_id         BLOB    NOT NULL UNIQUE CHECK (length(event_id) = 16),
  event_key        TEXT    NOT NULL,       -- the producer's own event ID, as given
  event_type       TEXT    NOT NULL,
  tenant           TEXT    NOT NULL,
  scope            TEXT,
  content_type     TEXT    NOT NULL,
  payload          BLOB    NOT NULL,       -- once, byte for byte
  payload_hash     BLOB    NOT NULL,
  envelope_version INTEGER NOT NULL,
  occurred_at      INTEGER,
  accepted_at      INTEGER NOT NULL,
  fan_out          INTEGER NOT NULL        -- frozen at the first publish
, purged_at INTEGER, destination TEXT, payload_version INTEGER, delayed_until INTEGER, channels TEXT) STRICT;
INSERT INTO "event" VALUES(1,X'01A2F51F4C1430376CEC0D1AC95C5ECE','01a2f51f4c1430376cec0d1ac95c5ece','order.paid','globex',NULL,'application/json',X'7B226F72646572223A2230303030303030302D303030302D303030302D303030302D303030303030303030303031222C22746F74616C223A22312E3530227D',X'BE645DA47F31662B08E8F54FD32B2C5471BC62E48446D797427AB6BD5F58CEA4',1,NULL,1799408798771518,1,NULL,NULL,2,NULL,NULL);
INSERT INTO "event" VALUES(2,X'85829FA5C85E21AE4413ED2811222C3F','cli','order.paid','globex',NULL,'application/json',X'7B226F72646572223A20337D',X'17268A77C9C8C80F982E4B3DFCE5D47A5D78506B761FE1EB034B33FEF00E3822',1,NULL,1799408804652914,1,NULL,NULL,3,1799412404652914,NULL);
INSERT INTO "event" VALUES(3,X'EE572621464D3D9730CB2449BDAF7028','remote','order.paid','globex',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1799408804846719,1,NULL,NULL,2,1799412404846719,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE failure_snapshot (
  part        TEXT    NOT NULL PRIMARY KEY,
  computed_at INTEGER NOT NULL,
  expires_at  INTEGER NOT NULL,
  body        TEXT    NOT NULL                -- JSON
) STRICT;
CREATE TABLE failure_streak (
  destination_id TEXT    NOT NULL PRIMARY KEY,
  first_at       INTEGER NOT NULL,
  last_at        INTEGER NOT NULL,
  failures       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE foreign_letter (
  seq        INTEGER NOT NULL PRIMARY KEY,
  queue      TEXT    NOT NULL,  -- the delivery's destination, a row of foreign_queue
  origin     TEXT    NOT NULL,  -- the broker's name of the queue in which the message failed
  foreign_id TEXT    NOT NULL,  -- the broker's message ID, or a hash of the message
  ordinal    INTEGER NOT NULL,  -- distinguishes identical messages
  job_id     TEXT,              -- the Celery task or BullMQ job, which stays the same across failures
  body_hash  TEXT    NOT NULL,
  reason     TEXT    NOT NULL,  -- a category, never an error message
  task       TEXT,
  expires_at INTEGER,
  parent     INTEGER,           -- the seq of the letter whose replay failed as this one
  replays    INTEGER NOT NULL   -- the number of ancestors
, key TEXT, task_key TEXT) STRICT;
CREATE TABLE foreign_queue (
  queue      TEXT    NOT NULL PRIMARY KEY,
  source     TEXT    NOT NULL,            -- a hash of the dead-letter queue's address
  origin     TEXT    NOT NULL,
  idempotent INTEGER NOT NULL,
  watch_us   INTEGER NOT NULL,
  depth      INTEGER,                     -- messages waiting in the origin queue at checked_at
  checked_at INTEGER NOT NULL,
  drained_at INTEGER NOT NULL DEFAULT 0,  -- every message dead-lettered before this time has been imported
  stopped    TEXT                         -- why workers have stopped importing
, watch_clocks TEXT, stalls TEXT, observed_at INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE foreign_task (
  task_key     TEXT NOT NULL PRIMARY KEY,
  failed_at    INTEGER NOT NULL,  -- 0 if unknown, like the next four columns
  owed_since   INTEGER NOT NULL,  -- a success at or after this time settles every reported failure
  succeeded_at INTEGER NOT NULL,
  started_at   INTEGER NOT NULL,  -- start of the latest run that failed
  returns_by   INTEGER NOT NULL,  -- until then, the broker may deliver the message of that run again
  updated_at   INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE gate (
  gate          INTEGER NOT NULL PRIMARY KEY,
  kind          INTEGER NOT NULL CHECK (kind BETWEEN 0 AND 4),   -- all, handler, destination, tenant, credential
  name          TEXT    NOT NULL,           -- '' for all
  tokens        INTEGER,                    -- the rate as given: tokens in per_us microseconds
  per_us        INTEGER,
  interval_ns   INTEGER,                    -- nanoseconds for one token, rounded up
  burst         INTEGER,
  tat_ns        INTEGER NOT NULL DEFAULT 0, -- GCRA: when the bucket will be full again, nanoseconds
  concurrency   INTEGER,
  weight        INTEGER NOT NULL DEFAULT 1, -- of a tenant, among tenants
  max_waiting   INTEGER,                    -- admission: what may wait
  when_full     INTEGER NOT NULL DEFAULT 0 CHECK (when_full IN (0, 1)),   -- refuse, flag
  origin        TEXT,                       -- of the limits: configuration or operator
  limited_by    TEXT,
  limited_at    INTEGER,
  blocked_at    INTEGER,
  blocked_until INTEGER NOT NULL DEFAULT 0,
  blocked_why   TEXT,
  pause         INTEGER,                    -- the pause in force
  paused_until  INTEGER NOT NULL DEFAULT 0, -- 2^63 - 1: until somebody resumes
  breaker       INTEGER NOT NULL DEFAULT 0 CHECK (breaker BETWEEN 0 AND 2),  -- closed, open, half-open
  breaker_opened INTEGER,                    -- first, and it has not closed since
  breaker_since INTEGER,
  breaker_until INTEGER NOT NULL DEFAULT 0, -- open: until the next probe; half-open: until the probe's lease ends
  breaker_opens INTEGER NOT NULL DEFAULT 0, -- in a row
  probe_seq     INTEGER,
  probe_fence   INTEGER, probe_deadline INTEGER,
  UNIQUE (kind, name)
) STRICT;
INSERT INTO "gate" VALUES(1,3,'initech',1,3600000000,3600000000000,1,1799412406488018000,NULL,1,NULL,0,'operator','library',1799408806349378,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(2,3,'umbrella',NULL,NULL,NULL,NULL,0,NULL,1,NULL,0,NULL,NULL,NULL,NULL,0,NULL,1,9223372036854775807,0,NULL,NULL,0,0,NULL,NULL,NULL);
CREATE TABLE gate_event (
  gate_event INTEGER NOT NULL PRIMARY KEY,
  at         INTEGER NOT NULL,
  until_at   INTEGER,
  kind       INTEGER NOT NULL,
  name       TEXT    NOT NULL,
  what       TEXT    NOT NULL,
  why        TEXT    NOT NULL
) STRICT;
CREATE TABLE generation (
  seq            INTEGER NOT NULL,
  generation     INTEGER NOT NULL CHECK (generation >= 1),
  replay_id      BLOB    NOT NULL,
  parent         INTEGER NOT NULL,
  max_attempts   INTEGER NOT NULL,
  deadline_at    INTEGER NOT NULL,
  policy_version INTEGER NOT NULL,
  redrive_item   INTEGER,
  opened_at      INTEGER NOT NULL,
  PRIMARY KEY (seq, generation)
) STRICT, WITHOUT ROWID;
INSERT INTO "generation" VALUES(5,1,X'5E9DC36FF5CA7195F167085E3B768EEE',0,2,1799581598631971,7002144942863763336,1,1799408798631971);
INSERT INTO "generation" VALUES(8,1,X'45EA63E310EF1B0DFD047AC7DA6A68CD',0,3,1799581603803425,8650037798731186029,3,1799408803803425);
CREATE TABLE handler_period (
  minutes    INTEGER NOT NULL,  -- length of the period
  start_at   INTEGER NOT NULL,
  handler    TEXT    NOT NULL,
  shard      INTEGER NOT NULL,  -- always 0, because SQLite has one writer
  succeeded  INTEGER NOT NULL,
  failed     INTEGER NOT NULL,
  timed      INTEGER NOT NULL,  -- attempts with a known duration
  duration   INTEGER NOT NULL,  -- their total, in microseconds
  histogram  TEXT    NOT NULL,  -- JSON object: attempts by duration bucket
  categories TEXT    NOT NULL,  -- JSON object: failed attempts by category
  PRIMARY KEY (minutes, start_at, handler, shard)
) STRICT, WITHOUT ROWID;
INSERT INTO "handler_period" VALUES(1,1799405160000000,'charge',0,0,1,1,2553,'{"19":1}','{"rejected":1}');
INSERT INTO "handler_period" VALUES(1,1799408760000000,'charge',0,3,3,6,17311,'{"15":1,"16":1,"27":1,"7":1,"11":1,"23":1}','{"rejected":3}');
INSERT INTO "handler_period" VALUES(1,1799408760000000,'cleanup',0,4,0,4,234520,'{"30":1,"31":1,"32":1,"44":1}','{}');
INSERT INTO "handler_period" VALUES(1,1799408760000000,'mail',0,2,2,4,9708,'{"25":1,"17":1,"9":1,"11":1}','{"handler_error":2}');
INSERT INTO "handler_period" VALUES(1,1799408760000000,'webhook',0,2,0,2,22141,'{"24":1,"30":1}','{}');
INSERT INTO "handler_period" VALUES(60,1799402400000000,'charge',0,0,1,1,2553,'{"19":1}','{"rejected":1}');
INSERT INTO "handler_period" VALUES(60,1799406000000000,'charge',0,3,3,6,17311,'{"15":1,"16":1,"27":1,"7":1,"11":1,"23":1}','{"rejected":3}');
INSERT INTO "handler_period" VALUES(60,1799406000000000,'cleanup',0,4,0,4,234520,'{"30":1,"31":1,"32":1,"44":1}','{}');
INSERT INTO "handler_period" VALUES(60,1799406000000000,'mail',0,2,2,4,9708,'{"25":1,"17":1,"9":1,"11":1}','{"handler_error":2}');
INSERT INTO "handler_period" VALUES(60,1799406000000000,'webhook',0,2,0,2,22141,'{"24":1,"30":1}','{}');
CREATE TABLE idempotent_handler (
  handler      TEXT    NOT NULL PRIMARY KEY,
  first_worker INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE identity (
  seq          INTEGER NOT NULL PRIMARY KEY,
  delivery_id  BLOB    NOT NULL UNIQUE CHECK (length(delivery_id) = 16),
  payload_hash BLOB    NOT NULL,
  first_seen   INTEGER NOT NULL
, purged_at INTEGER) STRICT;
INSERT INTO "identity" VALUES(1,X'C7381C4B16B635FF7AAA9DA272098184',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1799405197000000,NULL);
INSERT INTO "identity" VALUES(2,X'957DB6810244959F2370464006DB4178',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1799405197000000,NULL);
INSERT INTO "identity" VALUES(3,X'01A2F51F4805DE53D0AD6747BDACEB8E',X'259A6A1AB1D374F57CE6B1170F282894DD86BE5449E0F1B8AB22275CEACE35CC',1799405257000000,NULL);
INSERT INTO "identity" VALUES(4,X'01A2F51F4A1C1C6C40071432535E0B9C',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1799408798267808,NULL);
INSERT INTO "identity" VALUES(5,X'01A2F51F4A448F67FACEE9C2C412646E',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1799408798276495,NULL);
INSERT INTO "identity" VALUES(6,X'B535E94F5CF801A910C272976B854477',X'BE645DA47F31662B08E8F54FD32B2C5471BC62E48446D797427AB6BD5F58CEA4',1799408798771518,NULL);
INSERT INTO "identity" VALUES(7,X'D572D3E359F7D0142783EACB270C1A86',X'BE645DA47F31662B08E8F54FD32B2C5471BC62E48446D797427AB6BD5F58CEA4',1799408799075682,NULL);
INSERT INTO "identity" VALUES(8,X'E21FB96AC9E552002FE4736D99CDD18D',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1799408800205829,NULL);
INSERT INTO "identity" VALUES(9,X'73AC25B6D8131723B9FB75CEE260F23D',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1799408800213423,NULL);
INSERT INTO "identity" VALUES(10,X'9F1FA6FDC116D3CFE994731DF5CC913E',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1799408800217502,NULL);
INSERT INTO "identity" VALUES(12,X'12643E83FAF78077FC4EFD49A6C08FDD',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1799408801202395,NULL);
INSERT INTO "identity" VALUES(13,X'009740A5FE211DBD1497E465DE84D761',X'614B678A1A032F1FCEE9CA5D54F6A7F0A7471A30D07308BDE0185201AD57FB9F',1799408801508247,NULL);
INSERT INTO "identity" VALUES(14,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408803211674,NULL);
INSERT INTO "identity" VALUES(15,X'99D6224D6322A14100F1D727061444DE',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408803211674,NULL);
INSERT INTO "identity" VALUES(17,X'E6C3C628B722318C040C5AE6A81C86F4',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408803211674,NULL);
INSERT INTO "identity" VALUES(18,X'18E23088A1DF01B0E949E84B6497AB4F',X'17268A77C9C8C80F982E4B3DFCE5D47A5D78506B761FE1EB034B33FEF00E3822',1799408804652914,NULL);
INSERT INTO "identity" VALUES(19,X'E4BC746F2679F439DD83A0B15D78B70C',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1799408804846719,NULL);
INSERT INTO "identity" VALUES(20,X'FE9A6F9CA6D33AF05D600ADE2B2C0F55',X'504B755D3BC0978387634E124343E65988B75E938F71BAF53D06D80BF1D35F65',1799408806355969,NULL);
INSERT INTO "identity" VALUES(21,X'2B629336A23503E45C5F733DA0DD4F13',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1799408806364559,NULL);
INSERT INTO "identity" VALUES(22,X'9102D12502EC409EEAB916ADFE660D3E',X'614B678A1A032F1FCEE9CA5D54F6A7F0A7471A30D07308BDE0185201AD57FB9F',1799408806366851,NULL);
INSERT INTO "identity" VALUES(23,X'1C9F983809B990C6616FDD1E903A28D6',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1799408806373015,NULL);
INSERT INTO "identity" VALUES(24,X'17CE3A4C009A027D96A19199C1C70273',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1799408806712827,NULL);
CREATE TABLE job_occurrence (
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,       -- the nominal instant
  decision   TEXT    NOT NULL CHECK (decision IN ('run', 'requested', 'superseded', 'outside_window',
                                                  'overlap_skipped', 'paused', 'edited')),
  decided_at INTEGER NOT NULL,
  seq        INTEGER,                -- its delivery
  actor      TEXT,                   -- who asked for it, if somebody did
  PRIMARY KEY (schedule, due_at),
  CHECK ((decision = 'run') = (seq IS NOT NULL))
) STRICT, WITHOUT ROWID;
CREATE TABLE job_options (
  seq     INTEGER NOT NULL PRIMARY KEY,
  pool    TEXT,           -- null for the default pool
  options TEXT NOT NULL   -- JSON, see domain/job_options.py
) STRICT;
CREATE TABLE job_progress (
  seq      INTEGER NOT NULL PRIMARY KEY,
  fence    INTEGER NOT NULL,
  revision INTEGER NOT NULL,  -- orders the reports of one attempt
  done     INTEGER NOT NULL,
  total    INTEGER,
  message  TEXT    NOT NULL
) STRICT;
CREATE TABLE job_result (
  seq     INTEGER NOT NULL PRIMARY KEY,
  value   TEXT,  -- JSON
  omitted TEXT,  -- why the value could not be stored
  CHECK ((value IS NULL) <> (omitted IS NULL))
) STRICT;
CREATE TABLE job_schedule (
  name       TEXT    NOT NULL PRIMARY KEY,
  timing     TEXT    NOT NULL,       -- '30 2 * * MON-FRI Europe/Berlin', 'every 15m'
  handler    TEXT    NOT NULL,
  worker     INTEGER NOT NULL,       -- the youngest worker that says so
  decided_at INTEGER NOT NULL,       -- due times up to here have their rows
  next_at    INTEGER NOT NULL,       -- the first that has none
  run_seq    INTEGER,                -- the delivery that it started last
  paused_at  INTEGER,
  paused_by  TEXT,
  paused_why TEXT,
  CHECK ((paused_at IS NULL) = (paused_by IS NULL))
) STRICT, WITHOUT ROWID;
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1799405197000000,3422548937727231321);
CREATE TABLE ledger_feature (
  feature      TEXT    NOT NULL,
  writer       INTEGER NOT NULL,  -- always 0; PostgreSQL has concurrent writers
  release      TEXT    NOT NULL,  -- the oldest that can handle the feature
  release_rank INTEGER NOT NULL,
  PRIMARY KEY (feature, writer)
) STRICT, WITHOUT ROWID;
INSERT INTO "ledger_feature" VALUES('delayed_events',0,'0.7.0.dev1',7000001);
INSERT INTO "ledger_feature" VALUES('event_schedules',0,'0.7.0.dev1',7000001);
INSERT INTO "ledger_feature" VALUES('ordering',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('resends',0,'0.5.0',5000999);
INSERT INTO "ledger_feature" VALUES('tenant_schedules',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('undeclared_holds',0,'0.7.0.dev1',7000001);
INSERT INTO "ledger_feature" VALUES('versioned_events',0,'0.7.0.dev1',7000001);
CREATE TABLE legal_hold (id INTEGER PRIMARY KEY, tenant_id TEXT, note_id INTEGER);
INSERT INTO "legal_hold" VALUES(1,'globex',5);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('alerts',1799405287000000);
INSERT INTO "maintenance" VALUES('archives of ["notes", null]',1799405197000000);
INSERT INTO "maintenance" VALUES('refused sweep ["notes", "notes could remove rows under legal holds, because the policies or the schema no longer have these links: note(id, tenant_id) has the holds that policy notes declared for note (table=legal_hold object=note_id tenant=tenant_id)", 1799408806205768]',1799408806205768);
INSERT INTO "maintenance" VALUES('worker in file 15236895429837832327:1608046',1799408806652693);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
, notified_blocker INTEGER, idempotency_key TEXT, request_digest TEXT) STRICT, WITHOUT ROWID;
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL);
INSERT INTO "note" VALUES(1,'acme','2020-01-01 00:00:00');
INSERT INTO "note" VALUES(5,'globex','2020-01-01 00:00:00');
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id    TEXT    NOT NULL UNIQUE,        -- tok_...
  kind        TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest      BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor       TEXT    NOT NULL,
  role        TEXT    NOT NULL CHECK (role IN ('customer', 'viewer', 'operator', 'approver', 'admin')),
  tenants     TEXT,                           -- JSON; null: all
  created_at  INTEGER NOT NULL,
  created_by  TEXT    NOT NULL,
  expires_at  INTEGER NOT NULL,
  parent      INTEGER,                        -- of a session: the token that it began with
  ended_at    INTEGER,                        -- revoked, used up, or signed out
  ended_by    TEXT,
  event_types TEXT                            -- JSON; null: all
) STRICT;
INSERT INTO "operator_token" VALUES(1,'tok_2q2ax6kxb2k81dcp1t5xvkhpw5','token',X'0B3A3E71AFD4724C8705F04D16A75601B9CB5DA58B35FE43930711916BBCD7AA','admin','admin',NULL,1799408804759395,'library',1807184804759395,NULL,NULL,NULL,NULL);
CREATE TABLE order_member (
  seq              INTEGER NOT NULL,
  key_id           INTEGER NOT NULL,  -- even for a lock, odd for a sequence
  place            INTEGER NOT NULL,  -- position in the sequence
  blocks_when_dead INTEGER NOT NULL,
  name             TEXT    NOT NULL,
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_member" VALUES(1,465168591205743441,1,1,'order-1');
INSERT INTO "order_member" VALUES(2,465168591205743441,2,1,'order-1');
CREATE TABLE order_queue (
  seq    INTEGER NOT NULL,
  key_id INTEGER NOT NULL,
  place  INTEGER NOT NULL,  -- position in the sequence or, for a lock, due time
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_queue" VALUES(1,465168591205743441,1);
INSERT INTO "order_queue" VALUES(2,465168591205743441,2);
CREATE TABLE order_turn (
  key_id    INTEGER NOT NULL PRIMARY KEY,
  seq       INTEGER NOT NULL,
  review_at INTEGER  -- when a lock is offered to another job if this one has not started
) STRICT;
INSERT INTO "order_turn" VALUES(465168591205743441,1,NULL);
CREATE TABLE order_wakeup (
  wakeup INTEGER NOT NULL PRIMARY KEY,
  key_id INTEGER NOT NULL
) STRICT;
CREATE TABLE pause (
  pause     INTEGER NOT NULL PRIMARY KEY,
  kind      INTEGER NOT NULL CHECK (kind BETWEEN 0 AND 4),
  name      TEXT    NOT NULL,
  stops_age INTEGER NOT NULL CHECK (stops_age IN (0, 1)),
  paused_at INTEGER NOT NULL,
  until_at  INTEGER,                        -- null: until somebody resumes
  actor     TEXT    NOT NULL,
  reason    TEXT    NOT NULL,
  ended_at  INTEGER,
  ended_by  TEXT,
  ended_why TEXT,
  swept_seq INTEGER NOT NULL DEFAULT 0,     -- ages are given back up to here
  swept_at  INTEGER                         -- all of them are
) STRICT;
INSERT INTO "pause" VALUES(1,3,'umbrella',0,1799408806797427,NULL,'library','tenant is being erased',NULL,NULL,NULL,0,NULL);
CREATE TABLE pending_key (
  key_id   BLOB    NOT NULL PRIMARY KEY,    -- derived from the handler, tenant and key
  seq      INTEGER NOT NULL,                -- the key's newest job
  earlier  TEXT    NOT NULL,                -- JSON array of earlier seqs that may be unfinished, newest first
  first_at INTEGER NOT NULL                 -- the enqueue from which a debounce's max_wait counts
) STRICT, WITHOUT ROWID;
CREATE TABLE permit (
  gate       INTEGER NOT NULL,
  seq        INTEGER NOT NULL,
  fence      INTEGER NOT NULL,
  given_away INTEGER NOT NULL DEFAULT 0 CHECK (given_away IN (0, 1)),   -- the lease ran out: it cannot be extended
  PRIMARY KEY (gate, seq)
) STRICT, WITHOUT ROWID;
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(1454729716378184076,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":31536000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2973221980644504153,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(5825019490208658373,'{"base":5000000,"cap":120000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":86400000000,"max_attempts":1000,"on_unknown":"retry","retry_after_cap":600000000}');
INSERT INTO "policy" VALUES(6933788577945102183,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(7002144942863763336,'{"base":3600000000,"cap":3600000000,"factor":2.0,"floor":0,"jitter":"none","max_age":172800000000,"max_attempts":2,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(8650037798731186029,'{"base":3600000000,"cap":3600000000,"factor":2.0,"floor":0,"jitter":"none","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
CREATE TABLE purging (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1)
) STRICT;
CREATE TABLE receiver_duplicate (
  destination TEXT    NOT NULL PRIMARY KEY,
  count       INTEGER NOT NULL CHECK (count >= 1)
) STRICT, WITHOUT ROWID;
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
  ended_at        INTEGER, reserved_to INTEGER,
  -- Of ann@laptop and Ann@bastion: one person.
  CHECK (approver IS NULL OR (approved_digest IS NOT NULL AND approved_digest = digest
                              AND lower(substr(approver, 1, instr(approver || '@', '@') - 1))
                                <> lower(substr(author, 1, instr(author || '@', '@') - 1)))),
  CHECK (started_at IS NULL OR second_person = 0 OR approver IS NOT NULL),
  CHECK (started_at IS NOT NULL OR (state NOT IN ('releasing', 'halted', 'done') AND released = 0)),
  CHECK (pace_ns >= interval_ns),
  CHECK (released + skipped <= selected AND delivered + failed <= released)
) STRICT;
INSERT INTO "redrive" VALUES(1,'rdr_5ej6607ks7fmx50h4cqrntpyfd','done',1799408798587972,1799415998587972,'library','fixed','{"dead_until": 1799408798575079, "handler": "mail", "state": "open", "generations": 3, "include_retryable": true}','{"groups": [{"destination": "", "category": "handler_error", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 1, "recognised": false}], "left_out": {}, "tenants": ["default"], "oldest_at": "2027-01-08T11:46:38.538983Z", "newest_at": "2027-01-08T11:46:38.538983Z", "sample": ["dlv_01mbthyjj4hxkznkq9rb214s3e"], "digest": "2dc16c3f0fa9b220937dc4e4c2918437abf0fa203dbf009a71aada7dacbb5e48", "evidence": [], "causes": ["attempts_exhausted"], "destinations": ["handler mail"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {"exception": 1}, "to": null, "copies_messages": false, "retryable": 1, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 1, "died": [["", "handler mail", 1799408798538983, {"mail": []}]]}','2dc16c3f0fa9b220937dc4e4c2918437abf0fa203dbf009a71aada7dacbb5e48',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1799408798590373,'library','10/s',100000000,1799408798731971000,2,1,0,1,0,0,0,0,NULL,NULL,NULL,1799408798644900,0);
INSERT INTO "redrive" VALUES(2,'rdr_3hg58ebnrra3r3pwznbx1n5bze','done',1799408799063932,1799415999063932,'ann','restored','{"tenant": "globex", "destination": "orders", "since": 1799405199030989, "backfill": false, "resend": true}','{"groups": [{"destination": "dst_2z5647xrhf45jskzb5g89p5fr0", "category": "order.paid", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["globex"], "oldest_at": "2027-01-08T11:46:38.771518Z", "newest_at": "2027-01-08T11:46:38.771518Z", "sample": [], "digest": "f8ea6e6c624aa655985a91801085431606876b444599b99bc206dadf7caf8834", "evidence": [], "causes": [], "destinations": ["orders"], "event_types": ["order.paid"], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": []}','f8ea6e6c624aa655985a91801085431606876b444599b99bc206dadf7caf8834',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1799408799068770,'ann','10/s',100000000,1799408799175682000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1799408800406333,NULL);
INSERT INTO "redrive" VALUES(3,'rdr_6ptbav9ab5z2w8vtytnck92hms','done',1799408800951612,1799416000951612,'ann','fixed','{"deliveries": 1, "generations": 3, "include_retryable": true}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2027-01-08T11:46:40.322893Z", "newest_at": "2027-01-08T11:46:40.322893Z", "sample": ["dlv_723ywpnjf5a802zs3kdpcwvmcd"], "digest": "4768362ff5d6b04b23e577828fb1fde4defd5a639db7379493acadb90689cae9", "evidence": [], "causes": ["permanent"], "destinations": ["handler charge"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": [["", "handler charge", 1799408800322893, {"charge": []}]]}','4768362ff5d6b04b23e577828fb1fde4defd5a639db7379493acadb90689cae9',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1799408800957297,'ann','10/s',100000000,1799408803903425000,3,1,0,1,0,0,0,0,NULL,NULL,NULL,1799408803834160,0);
CREATE TABLE redrive_archive (
	number INTEGER NOT NULL, 
	id TEXT NOT NULL, 
	policy TEXT NOT NULL, 
	sweep TEXT NOT NULL, 
	tenant TEXT NOT NULL, 
	swept_table TEXT NOT NULL, 
	after_delete JSON, 
	records INTEGER NOT NULL, 
	held INTEGER NOT NULL, 
	restored INTEGER NOT NULL, 
	erased INTEGER NOT NULL, 
	expires_at BIGINT NOT NULL, 
	erased_at BIGINT, 
	erase_at BIGINT, due_at BIGINT, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'accd60bcc96d1730ec69a51de933fa85','notes','notes:2026-01-01T00:00Z','globex','note',NULL,2,0,0,0,2114768803000000,NULL,2114768803000000,NULL);
INSERT INTO "redrive_archive" VALUES(2,'3f650d0f551c1f9398e575bbed8d6434','notes','notes:2026-01-01T00:00Z','hooli','note',NULL,0,0,0,1,2114768803000000,1799408805000000,NULL,NULL);
INSERT INTO "redrive_archive" VALUES(3,'75693447069b3005ad63760c1559634d','notes','notes:2026-01-01T00:00Z','acme','note',NULL,0,0,1,1,2114768803000000,1799408805000000,NULL,NULL);
INSERT INTO "redrive_archive" VALUES(4,'0144819d57c1e60df4efc682de0297f2','notes','notes:2026-01-01T00:00Z','umbrella','note',NULL,1,0,0,0,2114768803000000,NULL,2114768803000000,NULL);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	id BIGINT, 
	table_name TEXT, 
	source INTEGER, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('accd60bcc96d1730ec69a51de933fa85',0,'{"table": "bookmark", "columns": ["id", "note_id"], "types": ["", ""], "record": [2], "link": ["note_id"], "row_key": ["id"], "upgrade redrive to read this archive": true}','',1704888406963354883,'bookmark',NULL);
INSERT INTO "redrive_archive_part" VALUES('accd60bcc96d1730ec69a51de933fa85',1,'{"table": "note", "columns": ["id", "tenant_id", "created_at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1704888408555891758,'note',NULL);
INSERT INTO "redrive_archive_part" VALUES('0144819d57c1e60df4efc682de0297f2',1,'{"table": "note", "columns": ["id", "tenant_id", "created_at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1704888426540895023,'note',NULL);
CREATE TABLE redrive_archive_row (
	part BIGINT NOT NULL, 
	number INTEGER NOT NULL, 
	source INTEGER, 
	deleted_from TEXT, 
	columns TEXT NOT NULL, 
	cells TEXT NOT NULL, 
	PRIMARY KEY (part, number)
);
INSERT INTO "redrive_archive_row" VALUES(1704888406963354883,1,NULL,NULL,'#pWFFJwP4byaJ','[3,3,3]');
INSERT INTO "redrive_archive_row" VALUES(1704888408555891758,1,NULL,'note','#pWFFJwdZtv/q6Hip2a','[3,"globex","2020-01-01 00:00:00"]');
INSERT INTO "redrive_archive_row" VALUES(1704888408555891758,2,NULL,'note','#pWFFJwdZtv/q6Hip2a','[4,"globex","2020-01-01 00:00:00"]');
INSERT INTO "redrive_archive_row" VALUES(1704888426540895023,1,NULL,'note','#pWFFJwdZtv/q6Hip2a','[7,"umbrella","2020-01-01 00:00:00"]');
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);
INSERT INTO "redrive_guard" VALUES('notes','legal_hold','redrive_hold_changed_legal_hold_tenant_id');
INSERT INTO "redrive_guard" VALUES('notes','legal_hold','redrive_hold_placed_legal_hold_tenant_id');
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
INSERT INTO "redrive_hold_change" VALUES('globex',1);
CREATE TABLE redrive_item (
  redrive     INTEGER NOT NULL,
  dead_letter INTEGER NOT NULL,
  seq         INTEGER NOT NULL,
  ambiguous   INTEGER NOT NULL,                 -- it may have taken effect, when it was planned
  state       TEXT    NOT NULL DEFAULT 'to_go'
    CHECK (state IN ('to_go', 'under_way', 'delivered', 'failed', 'skipped')),
  why         TEXT,
  at          INTEGER, event TEXT, destination TEXT, original TEXT,
  PRIMARY KEY (redrive, dead_letter)
) STRICT, WITHOUT ROWID;
INSERT INTO "redrive_item" VALUES(1,2,5,1,'delivered',NULL,1799408798644900,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(2,1,7,0,'delivered',NULL,1799408800406333,'evt_01mbthyk0m60vpsv0d3b4nrqpe','dst_2z5647xrhf45jskzb5g89p5fr0','dlv_5n6qmmyq7r06mh1gkjjxnrah3q');
INSERT INTO "redrive_item" VALUES(3,3,8,0,'delivered',NULL,1799408803834160,NULL,NULL,NULL);
CREATE TABLE redrive_outbox (
	id TEXT NOT NULL, 
	policy TEXT NOT NULL, 
	sweep TEXT NOT NULL, 
	tenant TEXT NOT NULL, 
	handler TEXT NOT NULL, 
	jobs INTEGER NOT NULL, 
	payloads JSON NOT NULL, 
	due_at BIGINT NOT NULL, 
	PRIMARY KEY (id)
);
CREATE TABLE redrive_outbox_payload (
	entry TEXT NOT NULL, 
	handler TEXT NOT NULL, 
	source INTEGER, 
	columns JSON, 
	payloads JSON NOT NULL, 
	PRIMARY KEY (entry), 
	FOREIGN KEY(entry) REFERENCES redrive_outbox (id) ON DELETE CASCADE
);
CREATE TABLE redrive_partition (
	delivery TEXT NOT NULL, 
	sweep TEXT NOT NULL, 
	number INTEGER NOT NULL, 
	round INTEGER NOT NULL, 
	tenant TEXT NOT NULL, 
	bounds JSON NOT NULL, 
	fence BIGINT NOT NULL, 
	cursor JSON, 
	batches INTEGER NOT NULL, 
	deleted BIGINT NOT NULL, 
	children BIGINT NOT NULL, 
	held BIGINT NOT NULL, 
	narrowed BIGINT NOT NULL, 
	digest TEXT NOT NULL, 
	result TEXT, 
	problem TEXT, 
	began_at BIGINT, 
	ended_at BIGINT, 
	differs_at BIGINT, 
	took_us BIGINT, 
	policy_version TEXT, 
	hold_version BIGINT, 
	PRIMARY KEY (delivery), 
	UNIQUE (sweep, number)
);
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,2,0,0,0,'c3039cfeb4fa9b9766d7903041642a33fba1e837e0bc94ad8741b86d6c516643','done',NULL,1799408803737683,1799408803746713,NULL,9051,'21ee64246421',0);
INSERT INTO "redrive_partition" VALUES('dlv_4strh4trs2m50g1weq4w318h6y','notes:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,2,0,1,0,'3caa2d47048bdeb3e0d68d6034571a3b6023258733e55c234a2b72774461332e','done',NULL,1799408803591566,1799408803655196,NULL,63672,'21ee64246421',1);
INSERT INTO "redrive_partition" VALUES('dlv_7eastv48215bzh59nw73dwapc7','notes:2026-01-01T00:00Z',3,0,'hooli','{"tenant": "hooli", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'d2ee3eec54625f6497f58b21d650595f4ceac08bff36fc1f93b0e321cea03e61','done',NULL,1799408803712306,1799408803724881,NULL,12605,'21ee64246421',0);
INSERT INTO "redrive_partition" VALUES('dlv_76rf32hds26660832twtm1s1qm','notes:2026-01-01T00:00Z',4,0,'umbrella','{"tenant": "umbrella", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'8f792deae7dc05ddeef93ad379069b904b5be485f6d1cba243387828d3ed326d','done',NULL,1799408803761969,1799408803769704,NULL,7757,'21ee64246421',0);
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    origin TEXT,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('notes','note','{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant_id", "age": "created_at", "keep_us": 0, "holds": {"type": "hold_table", "table": "legal_hold", "object": "note_id", "tenant": "tenant_id"}, "enabled": false, "archive_us": 315360000000000, "set_null": [{"type": "child", "table": "bookmark", "column": "note_id"}]}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "legal_hold", "object": "note_id", "tenant": "tenant_id"}, "names": ["id"], "unit": null, "tenant": null}]}], "tables": [], "current_names": [], "hold_links": [["source", "note", ["id", "tenant_id"], "note", [], false, "notes", "table=legal_hold object=note_id tenant=tenant_id", ""]]}','{}','');
CREATE TABLE redrive_receipt (
	sweep TEXT NOT NULL, 
	partition INTEGER NOT NULL, 
	number INTEGER NOT NULL, 
	at BIGINT NOT NULL, 
	policy_version TEXT NOT NULL, 
	hold_version BIGINT, 
	cutoff_at BIGINT NOT NULL, 
	deleted INTEGER NOT NULL, 
	children INTEGER NOT NULL, 
	ids TEXT NOT NULL, 
	digest TEXT NOT NULL, 
	PRIMARY KEY (sweep, partition, number)
);
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',2,1,1799408803591566,'21ee64246421',1,1751673600000000,2,0,'7e547c79d5c00ced70f5cd484f9be962b20a552901ca699f49f63104ced5aa22','3caa2d47048bdeb3e0d68d6034571a3b6023258733e55c234a2b72774461332e');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',3,1,1799408803712306,'21ee64246421',0,1751673600000000,1,0,'bc4b213d9136cce70883dbc39f33e41592a874159165289aef3d5fde52a503da','d2ee3eec54625f6497f58b21d650595f4ceac08bff36fc1f93b0e321cea03e61');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1799408803737683,'21ee64246421',0,1751673600000000,2,0,'dc2266d1c21c9bd376d24c61f36c9f57ad2a2a2fa89da208488642d05619c34f','c3039cfeb4fa9b9766d7903041642a33fba1e837e0bc94ad8741b86d6c516643');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',4,1,1799408803761969,'21ee64246421',0,1751673600000000,1,0,'cff2f8b1064407797ac81eeed1828aa2158d12ba1bd144be041c50a01082df52','8f792deae7dc05ddeef93ad379069b904b5be485f6d1cba243387828d3ed326d');
CREATE TABLE redrive_sweep (
	sweep TEXT NOT NULL, 
	policy TEXT NOT NULL, 
	policy_version TEXT NOT NULL, 
	subject TEXT NOT NULL, 
	due_at BIGINT NOT NULL, 
	admitted_cutoff_at BIGINT NOT NULL, 
	cutoff_at BIGINT NOT NULL, 
	secret TEXT NOT NULL, 
	began_at BIGINT NOT NULL, 
	listed JSON, 
	partitions INTEGER NOT NULL, 
	queued INTEGER NOT NULL, 
	admitted_at BIGINT, 
	cancelled_at BIGINT, 
	cancelled_by TEXT, 
	cancelled_why TEXT, 
	PRIMARY KEY (sweep)
);
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','21ee64246421','note id tenant_id created_at - holds table=legal_hold object=note_id tenant=tenant_id set_null bookmark(note_id) - archive 315360000000000',1767225600000000,1751673600000000,1751673600000000,'0bc95d165342762e0c0dfc18903d602b',1799408803142160,'["umbrella", null]',4,4,1799408803221105,NULL,NULL,NULL);
CREATE TABLE rejection (
  code  TEXT    NOT NULL PRIMARY KEY,      -- the error's code
  count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "rejection" VALUES('invalid_input',1);
CREATE TABLE repeat (
  seq      INTEGER NOT NULL,
  number   INTEGER NOT NULL,
  at       INTEGER NOT NULL,
  decided  TEXT    NOT NULL CHECK (decided IN ('duplicate', 'conflict')),
  path     TEXT    NOT NULL,
  producer TEXT    NOT NULL,
  PRIMARY KEY (seq, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE TABLE retention (
  one          INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  ran_at       INTEGER NOT NULL DEFAULT 0,  -- when a worker last began by itself
  event_after  INTEGER NOT NULL DEFAULT 0,  -- events up to here went to somebody, or have lost their payload
  purged       INTEGER NOT NULL DEFAULT 0,  -- deliveries taken so far
  forgotten_at INTEGER NOT NULL DEFAULT 0   -- the latest purged_at of a tombstone that is gone too
, default_rules TEXT) STRICT;
INSERT INTO "retention" VALUES(1,0,0,2,1799408805849228,NULL);
CREATE TABLE retention_span (
  after_seq    INTEGER NOT NULL PRIMARY KEY,
  last_seq     INTEGER NOT NULL,
  looked_at    INTEGER NOT NULL,
  unfinished   INTEGER NOT NULL CHECK (unfinished IN (0, 1)),   -- live, or under an open dead letter
  delivered_at INTEGER,
  no_op_at     INTEGER,
  dead_at      INTEGER,
  cancelled_at INTEGER
) STRICT;
CREATE TABLE schema_migration (
  version    INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL,
  digest     TEXT    NOT NULL,
  breaking   INTEGER NOT NULL,
  applied_at INTEGER NOT NULL
) STRICT;
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(18,'old_records','e5dd2b823a365c7d3e42d16fb154caf0f101d07e42d3e3a5f0d70950f5324ec2',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(19,'endpoints','e3a4d5d41ac50a3599eaff5c8870c98699e633171301b6ccc8df9404520d3d36',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(20,'failures','37f1fe4ba78761dadd385abb74b3755ab9404fc917cdfe04d0ab514bd19ddbad',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(21,'handlers','6a76ea580038fa020b5801f953d81dc607ee1b869d8c200045cf908951364721',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(22,'ordering','ecc195383239428f01de89528abac78449d817383c34c54d3533237e7e89fddc',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(23,'job_options','cb9aa05c5c957a09bb05d61f88184f60d65aadf4560901d68bb45da83fd81d96',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(24,'batches','10e268dfeb736eadd27182e5b8353c1e769b88c8291f74486b9c38b254bf754c',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f493c884f540a12905af95f1825fe7c51b9a817d84296225d1b118f9a1f832a0',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','f029c98c07d27b10ad5889edff4b58ae8f28bab58ba9cff96a28783e0d87dd6c',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(27,'session_indexes','a5376aeeaf8a241b4cbbf6f6cffe3d44342911bd2f0578885fb4ae9a43551b32',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(28,'default_retention','c25f56410990001935c8586fc793d938a574b2aebd080587a5559e6a7e351000',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(29,'features','12a6c9fbb10161623eaf380fea1d2d5aa904a5dde476289850b66749b1941eb0',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(30,'order_names','6e0eef5115c3aec543b6ab26e42cf8b40492168d76a30ac94ad6e37fcff650fc',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(31,'alerts','4314a6b8cbec216510ec20e4fa9d17950054c5bf7ac7075a0e5cf69581b159ce',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(32,'depth_indexes','7e97332b53075b846313cb13c17176feb00d7720ff437d19842f004b03cce95d',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(33,'shared_members','e9e3c6e9dfa85cf86971f07b13a4b9a3b0587ebb22000119972b475eae43ddae',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(34,'reservations','6c92fde09eff0970cbf89c502babaef800d3e0e5e59beaf1f3e136dd505d6f41',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(35,'endpoint_backlogs','ac4783df2b4c92806c08a2609349e8faef5575f492bba028b2a27b714fe0acfd',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(36,'foreign_tasks','2f30757ebb1e1d59db3b00c53cbb3a29d06a71c93f06685d18da52f6f5b1b4e4',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(37,'replay_watches','2ab66aae174db690940628a970ecd54d825e64befb9c4c34e798db8bb9dc2e39',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(38,'tenant_erasure','d5b5868ac6404605a45c8df85a9c2e379ca822d0d2ad0d1d5fdb669ca8916801',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(39,'erasure_indexes','ef7baf39b5c5264f643c00bd588edc2cb99650376070057e9958b64e44b89b63',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(40,'armed_watches','eb25a38b61ad4a0b83e72d5b5c858600a363d590e75d7fd1e4ff135ba5a61525',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(41,'event_options','ec98d2049337c2eaa4a4816bc7f4fc9ff63b57f72ba5650016c34f09ba7518c4',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(42,'event_schedules','59292b9e387ff5146815ae77d04968c3ed56f39593d37b22f93502e6d183308f',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(43,'open_batches','06c525d4b835e2699c6d201437373e64c12793722eefb692a450e63447036a10',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(44,'breaker_evidence','bdc76b2e6b8e6d6cea0eb6c4b620b10af8576212f399958d601ea77ce9c87eb6',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(45,'internal_destinations','5893abb730b01ac38da93f09f132a4da0c6b6b1ab7127a2255fad4803a292d6e',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(46,'version_schemas','3fd07f3d3b2b185050c0916a1caa06bba8d51a0200648ec19059ec6143905f47',0,1799405197000000);
INSERT INTO "schema_migration" VALUES(47,'job_type_guard','3335e2f03d34b0599ab325ceed00f33ad1372df57fa44b009d369b25008c8df7',0,1799405197000000);
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_2z5647xrhf45jskzb5g89p5fr0','*');
CREATE TABLE tenant_erasure (
  tenant      TEXT NOT NULL PRIMARY KEY,
  due_at      INTEGER,                -- when a worker may continue it; null once it has finished
  finished_at INTEGER,
  progress    TEXT NOT NULL           -- JSON, see erasure/state.py
) STRICT;
INSERT INTO "tenant_erasure" VALUES('hooli',NULL,1799408806028907,'{"tenant": "hooli", "actor_name": "ann", "actor_role": "admin", "actor_source": "cli", "reason": "ticket 2", "started_at": 1799408805838742, "has_archives": true, "chunk": 500, "step": "audit_index", "cursor": 0, "passes": 1, "obstacle": null, "waiting_for": null, "finished_at": 1799408806028907, "counts": {"deliveries": 2, "events": 0, "destinations": 0, "schedules": 0, "batches": 0, "replays": 0, "tokens": 0, "audit_entries": 1, "archived_records": 1}, "remaining": [{"kind": "erasure_record", "count": 1, "reason": "the erasure''s own record and audit entries keep the tenant''s name, the actor and the reason", "name": null}, {"kind": "storage", "count": null, "reason": "deleted rows can remain in backups, free pages and the write-ahead log; to clear the last two, stop all processes that use the ledger and run in sqlite3: VACUUM; PRAGMA wal_checkpoint(TRUNCATE)", "name": null}], "remaining_archives": [{"kind": "sweep_receipts", "count": 1, "reason": "the evidence of past sweeps has the tenant''s name and row counts, but no values", "name": null}]}');
INSERT INTO "tenant_erasure" VALUES('umbrella',1799408816797427,NULL,'{"tenant": "umbrella", "actor_name": "library", "actor_role": null, "actor_source": null, "reason": "ticket 3", "started_at": 1799408806797427, "has_archives": true, "chunk": 500, "step": "audit_index", "cursor": 0, "passes": 0, "obstacle": null, "waiting_for": null, "finished_at": null, "counts": {"deliveries": 0, "events": 0, "destinations": 0, "schedules": 0, "batches": 0, "replays": 0, "tokens": 0, "audit_entries": 0}, "remaining": [], "remaining_archives": []}');
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1799405160000000,1,'globex',1,0,0);
INSERT INTO "tenant_minute" VALUES(1799408760000000,4,'default',1,58059,58059);
INSERT INTO "tenant_minute" VALUES(1799408760000000,5,'default',1,55368,55368);
INSERT INTO "tenant_minute" VALUES(1799408760000000,6,'default',1,4641,4641);
INSERT INTO "tenant_minute" VALUES(1799408760000000,7,'globex',1,60984,60984);
INSERT INTO "tenant_minute" VALUES(1799408760000000,8,'acme',3,385444,148793);
INSERT INTO "tenant_minute" VALUES(1799408760000000,8,'globex',1,1256921,1256921);
INSERT INTO "tenant_minute" VALUES(1799408760000000,9,'acme',3,3029250,2496297);
INSERT INTO "tenant_minute" VALUES(1799408760000000,9,'globex',1,300540,300540);
INSERT INTO "tenant_minute" VALUES(1799408760000000,9,'umbrella',1,547670,547670);
INSERT INTO "tenant_minute" VALUES(1799408760000000,10,'initech',1,132049,132049);
CREATE TABLE tenant_occurrence (
  tenant     TEXT    NOT NULL,
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,
  decision   TEXT    NOT NULL,  -- as in job_occurrence
  decided_at INTEGER NOT NULL,
  seq        INTEGER,           -- its delivery
  PRIMARY KEY (tenant, schedule, due_at)
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_schedule (
  tenant     TEXT    NOT NULL,
  name       TEXT    NOT NULL,
  handler    TEXT    NOT NULL,
  timing     TEXT    NOT NULL,  -- as in job_schedule
  payload    TEXT    NOT NULL,  -- a JSON object
  catch_up   TEXT    NOT NULL,
  window_us  INTEGER NOT NULL,
  overlap    TEXT    NOT NULL,
  jitter_us  INTEGER NOT NULL,
  revision   INTEGER NOT NULL,  -- random, and replaced by every change except a worker's claim
  decided_at INTEGER NOT NULL,  -- due times up to here are processed
  next_at    INTEGER NOT NULL,  -- the first unprocessed due time
  check_at   INTEGER,           -- when a worker may next claim the schedule; null while it is paused
  run_seq    INTEGER,           -- the delivery of the latest run
  error      TEXT,              -- why the run for next_at could not be enqueued
  paused_at  INTEGER,
  paused_by  TEXT,
  paused_why TEXT, event_type TEXT, destination TEXT, payload_version INTEGER,
  PRIMARY KEY (tenant, name),
  CHECK ((paused_at IS NULL) = (check_at IS NOT NULL))
) STRICT;
INSERT INTO "tenant_schedule" VALUES('globex','hourly','webhook','every 1h','{}','latest',86400000000,'buffer_one',0,2485032933115616312,1799408806708304,1799409600000000,1799409600000000,NULL,NULL,NULL,NULL,NULL,'stock.count','orders',4);
CREATE TABLE transition (
  transition INTEGER NOT NULL PRIMARY KEY,
  seq        INTEGER NOT NULL,
  at         INTEGER NOT NULL,
  kind       TEXT    NOT NULL,
  generation INTEGER NOT NULL,
  fence      INTEGER NOT NULL,
  category   TEXT,
  actor      TEXT,
  reason     TEXT
, amount INTEGER) STRICT;
INSERT INTO "transition" VALUES(1,4,1799408798272205,'cancelled',0,0,NULL,'library','cancelled by the application',NULL);
INSERT INTO "transition" VALUES(2,5,1799408798476911,'rescheduled',0,1,NULL,'library','too soon',1799408798476911);
INSERT INTO "transition" VALUES(3,7,1799408799075682,'resend',0,0,'rdr_3hg58ebnrra3r3pwznbx1n5bze','ann','restored',NULL);
INSERT INTO "transition" VALUES(4,7,1799408799075682,'copy_of',0,0,'dlv_5n6qmmyq7r06mh1gkjjxnrah3q',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(5,6,1799408799075682,'resent',0,1,'dlv_6neb9y6pfqt0a2f0zasckgr6m6','ann','restored',NULL);
INSERT INTO "transition" VALUES(6,9,1799408801202395,'corrected',0,1,'dlv_0jcgz87yqqg1vzrkqx96kc13yx','ann','typo',NULL);
INSERT INTO "transition" VALUES(7,10,1799408801356869,'discarded',0,1,NULL,'ann','test',NULL);
INSERT INTO "transition" VALUES(8,13,1799408801616481,'held',0,0,'operator','ann','review',NULL);
INSERT INTO "transition" VALUES(9,13,1799408801726813,'released',0,0,'operator','ann','reviewed',NULL);
INSERT INTO "transition" VALUES(10,13,1799408801857693,'cancelled',0,0,NULL,'ann','withdrawn',NULL);
CREATE TABLE version_schema (
  event_type TEXT    NOT NULL,
  version    INTEGER NOT NULL,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL,
  PRIMARY KEY (event_type, version)
) STRICT, WITHOUT ROWID;
CREATE TABLE work_counter (
  counter     TEXT    NOT NULL,      -- what is counted
  handler     TEXT    NOT NULL,
  destination TEXT    NOT NULL,
  detail      TEXT    NOT NULL,      -- outcome and category, or a bucket of durations
  shard       INTEGER NOT NULL,      -- workers that report at the same time have rows of their own
  total       INTEGER NOT NULL,
  counted_at  INTEGER NOT NULL,
  PRIMARY KEY (counter, handler, destination, detail, shard)
) STRICT, WITHOUT ROWID;
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',1,2,1799408803904178);
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',2,1,1799408806566880);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',0,3,1799408800469515);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',1,1,1799405197000000);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',1,4,1799408803904178);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',1,1,1799408803904178);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',6,1,1799408798683355);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',4,1,1799408798385259);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',5,1,1799408798555222);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','delivered ok',0,1,1799408800469515);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','delivered ok',7,1,1799408798880122);
INSERT INTO "work_counter" VALUES('completion','charge','','1',1,1,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','charge','','1',2,1,1799408806566880);
INSERT INTO "work_counter" VALUES('completion','charge','','5',1,1,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',1,2507466,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',2,136591,1799408806566880);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',1,4,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',1,2103571,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','mail','','1',6,1,1799408798683355);
INSERT INTO "work_counter" VALUES('completion','mail','','5',1,1,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',1,3193230,1799408803904178);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',6,5091,1799408798683355);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',7,1,1799408798880122);
INSERT INTO "work_counter" VALUES('completion','webhook','','5',0,1,1799408800469515);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',0,1272800,1799408800469515);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',7,67246,1799408798880122);
INSERT INTO "work_counter" VALUES('deaths','','','',0,5,1799408800374939);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',0,3,1799408800469515);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',1,3,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',2,1,1799408806566880);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',0,11821,1799408800469515);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',1,3501,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',2,4542,1799408806566880);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.05',1,3,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.25',1,1,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',1,234520,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',1,1,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',4,1,1799408798385259);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',5,1,1799408798555222);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',6,1,1799408798683355);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',1,663,1799408803904178);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',4,6923,1799408798385259);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',5,1672,1799408798555222);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',6,450,1799408798683355);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','0.05',0,1,1799408800469515);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','0.05',7,1,1799408798880122);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','sum',0,15879,1799408800469515);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','sum',7,6262,1799408798880122);
INSERT INTO "work_counter" VALUES('receiver_duplicates','charge','','',1,0,1799405197000000);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',1,0,1799408803904178);
INSERT INTO "work_counter" VALUES('receiver_duplicates','mail','','',4,0,1799408798385259);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_2z5647xrhf45jskzb5g89p5fr0','',7,0,1799408798880122);
CREATE TABLE worker (
  worker     INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL UNIQUE,      -- random per process start: a reused host name or PID means nothing
  host       TEXT    NOT NULL,
  pid        INTEGER NOT NULL,
  version    TEXT    NOT NULL,
  routes     TEXT    NOT NULL,             -- JSON [[handler, envelope version], ...]
  started_at INTEGER NOT NULL,
  seen_at    INTEGER NOT NULL,
  stopped_at INTEGER
, slots INTEGER NOT NULL DEFAULT 0, app_version TEXT, webhook_slots INTEGER NOT NULL DEFAULT 0, pools TEXT) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_e5316dba6613b295','shop-host',13833,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799405197000000,1799405197000000,1799405197000000,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_6df1df7936621d02','shop-host',13833,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799405257000000,1799405257000000,1799405257000000,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(3,'wrk_3199622fc076a33c','shop-host',13833,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799405317000000,1799405317000000,1799405317000000,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(4,'wrk_f3d8990254dab979','shop-host',13991,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408798326503,1799408798405878,1799408798405878,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_adefb56beb25e57d','shop-host',13991,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408798524653,1799408798564038,1799408798564038,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_ad4609f4c36ff55d','shop-host',13991,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408798624752,1799408798688962,1799408798688962,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_87c831070ab157c2','shop-host',14274,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408798826232,1799408798897598,1799408798897598,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_0d7377b44489b1f2','shop-host',14465,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408800277019,1799408800496991,1799408800496991,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_a3bd8f6cf88787c0','shop-host',14613,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408803499883,1799408803930050,1799408803930050,1,NULL,1,'[]');
INSERT INTO "worker" VALUES(10,'wrk_6948e16f03e7fc6f','shop-host',15603,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408806467747,1799408806602998,1799408806602998,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_fe55dc8a117ef503','shop-host',15603,'0.9.0.dev0','[["charge", 1], ["cleanup", 1], ["mail", 1], ["page", 1], ["sweep", 1], ["webhook", 1]]',1799408806652693,1799408806702061,1799408806702061,1,NULL,0,'[]');
CREATE TABLE worker_minute (
  minute    INTEGER NOT NULL,
  worker    INTEGER NOT NULL,
  claims    INTEGER NOT NULL,
  empty     INTEGER NOT NULL,               -- claims that brought nothing
  lock_wait INTEGER NOT NULL,               -- microseconds that claims waited for gates
  attempts  INTEGER NOT NULL,
  busy      INTEGER NOT NULL,               -- microseconds that attempts took
  PRIMARY KEY (minute, worker)
) STRICT, WITHOUT ROWID;
INSERT INTO "worker_minute" VALUES(1799405160000000,1,4,3,0,1,2553);
INSERT INTO "worker_minute" VALUES(1799408760000000,4,2,1,0,1,6923);
INSERT INTO "worker_minute" VALUES(1799408760000000,5,2,1,0,1,1672);
INSERT INTO "worker_minute" VALUES(1799408760000000,6,5,4,0,1,450);
INSERT INTO "worker_minute" VALUES(1799408760000000,7,2,1,0,1,6262);
INSERT INTO "worker_minute" VALUES(1799408760000000,8,7,3,0,4,27700);
INSERT INTO "worker_minute" VALUES(1799408760000000,9,15,8,0,7,236131);
INSERT INTO "worker_minute" VALUES(1799408760000000,10,2,1,0,1,4542);
CREATE INDEX delivery_by_tenant ON delivery (tenant, seq);
CREATE INDEX delivery_by_destination ON delivery (destination, seq);
CREATE INDEX delivery_by_event ON delivery (event_seq) WHERE event_seq IS NOT NULL;
CREATE INDEX delivery_state_ready ON delivery_state (route, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0;
CREATE INDEX delivery_state_leased ON delivery_state (leased_until) WHERE disposition = 1;
CREATE INDEX delivery_state_deadline ON delivery_state (deadline_at) WHERE disposition <= 1;
CREATE INDEX delivery_state_held ON delivery_state (flow) WHERE hold <> 0;
CREATE INDEX dead_letter_open ON dead_letter (destination, cause, category, dead_letter) WHERE state = 'open';
CREATE INDEX dead_letter_by_tenant ON dead_letter (tenant, dead_letter) WHERE state = 'open';
CREATE INDEX transition_by_delivery ON transition (seq);
CREATE TRIGGER delivery_state_born BEFORE INSERT ON delivery_state
WHEN NEW.disposition <> 0 OR NEW.attempt <> 0 OR NEW.fence <> 0 OR NEW.generation <> 0
BEGIN
  SELECT RAISE(ABORT, 'redrive: a delivery is born waiting, with an untouched budget');
END;
CREATE TRIGGER generation_no_update BEFORE UPDATE ON generation
BEGIN SELECT RAISE(ABORT, 'redrive: generation is append-only'); END;
CREATE TRIGGER transition_no_update BEFORE UPDATE ON transition
BEGIN SELECT RAISE(ABORT, 'redrive: transition is append-only'); END;
CREATE TRIGGER delivery_no_update BEFORE UPDATE ON delivery
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER policy_no_update BEFORE UPDATE ON policy
BEGIN SELECT RAISE(ABORT, 'redrive: policy is insert-only'); END;
CREATE TRIGGER policy_no_delete BEFORE DELETE ON policy
BEGIN SELECT RAISE(ABORT, 'redrive: policy is insert-only'); END;
CREATE TRIGGER audit_no_delete BEFORE DELETE ON audit
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
CREATE TRIGGER repeat_no_update BEFORE UPDATE ON repeat
BEGIN SELECT RAISE(ABORT, 'redrive: repeat is append-only'); END;
CREATE INDEX identity_purged ON identity (purged_at) WHERE purged_at IS NOT NULL;
CREATE INDEX event_purged ON event (purged_at) WHERE purged_at IS NOT NULL;
CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON delivery_state
WHEN OLD.disposition <= 1 OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: a delivery is always in exactly one disposition'); END;
CREATE TRIGGER attempt_no_delete BEFORE DELETE ON attempt WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER generation_no_delete BEFORE DELETE ON generation WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: generation is append-only'); END;
CREATE TRIGGER transition_no_delete BEFORE DELETE ON transition WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: transition is append-only'); END;
CREATE TRIGGER event_no_update BEFORE UPDATE ON event
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR OLD.purged_at IS NOT NULL OR NEW.purged_at IS NULL OR length(NEW.payload) > 0
  OR NEW.event_seq <> OLD.event_seq OR NEW.event_id <> OLD.event_id OR NEW.event_type <> OLD.event_type
  OR NEW.payload_hash <> OLD.payload_hash OR NEW.fan_out <> OLD.fan_out OR NEW.tenant <> OLD.tenant
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER event_no_delete BEFORE DELETE ON event
WHEN OLD.purged_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER delivery_no_delete BEFORE DELETE ON delivery WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER identity_no_update BEFORE UPDATE ON identity
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR OLD.purged_at IS NOT NULL OR NEW.purged_at IS NULL OR NEW.seq <> OLD.seq
  OR NEW.delivery_id <> OLD.delivery_id OR NEW.payload_hash <> OLD.payload_hash OR NEW.first_seen <> OLD.first_seen
BEGIN SELECT RAISE(ABORT, 'redrive: identity is insert-only'); END;
CREATE TRIGGER identity_no_delete BEFORE DELETE ON identity
WHEN OLD.purged_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: identity is insert-only'); END;
CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON dead_letter
WHEN OLD.state = 'open' OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence'); END;
CREATE TRIGGER repeat_no_delete BEFORE DELETE ON repeat WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: repeat is append-only'); END;
CREATE TRIGGER repeat_of_tombstone BEFORE INSERT ON repeat
WHEN EXISTS (SELECT 1 FROM identity i WHERE i.seq = NEW.seq AND i.purged_at IS NOT NULL)
BEGIN SELECT RAISE(IGNORE); END;
CREATE TRIGGER repeat_count_of_tombstone AFTER INSERT ON repeat_count
WHEN EXISTS (SELECT 1 FROM identity i WHERE i.seq = NEW.seq AND i.purged_at IS NOT NULL)
BEGIN DELETE FROM repeat_count WHERE seq = NEW.seq; END;
CREATE INDEX delivery_state_fair ON delivery_state (route, lane, share, flow, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 0;
CREATE INDEX delivery_state_asleep ON delivery_state (available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 1;
CREATE INDEX delivery_state_solo ON delivery_state (route, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 2;
CREATE INDEX delivery_state_aside ON delivery_state (route, share, flow)
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0);
CREATE INDEX gate_ceiling ON gate (kind, name) WHERE max_waiting IS NOT NULL;
CREATE INDEX permit_given_away ON permit (seq) WHERE given_away = 1;
CREATE INDEX pause_open ON pause (kind, name) WHERE swept_at IS NULL;
CREATE INDEX gate_event_of ON gate_event (kind, name, gate_event);
CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON gate_event
BEGIN SELECT RAISE(ABORT, 'redrive: gate_event is append-only'); END;
CREATE TRIGGER pause_once BEFORE UPDATE ON pause
WHEN OLD.swept_at IS NOT NULL OR NEW.kind <> OLD.kind OR NEW.name <> OLD.name OR NEW.paused_at <> OLD.paused_at
  OR NEW.stops_age <> OLD.stops_age OR NEW.actor <> OLD.actor OR NEW.reason <> OLD.reason
  OR (OLD.ended_at IS NOT NULL AND NEW.ended_at IS NOT OLD.ended_at)
BEGIN SELECT RAISE(ABORT, 'redrive: a pause is placed once and ended once'); END;
CREATE INDEX audit_by_target ON audit (target, audit);
CREATE INDEX redrive_live ON redrive (redrive) WHERE state = 'releasing' OR released > delivered + failed;
CREATE INDEX redrive_item_by_delivery ON redrive_item (seq);
CREATE INDEX redrive_item_under_way ON redrive_item (redrive, dead_letter) WHERE state = 'under_way';
CREATE TRIGGER redrive_item_frozen BEFORE INSERT ON redrive_item
WHEN (SELECT state FROM redrive WHERE redrive = NEW.redrive) IS NOT 'freezing'
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE INDEX dead_letter_redriven ON dead_letter (dead_letter) WHERE state = 'redriven';
CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON dead_letter
WHEN NEW.seq IS NOT OLD.seq OR NEW.generation IS NOT OLD.generation OR NEW.cause IS NOT OLD.cause
  OR NEW.category IS NOT OLD.category OR NEW.attempts IS NOT OLD.attempts OR NEW.died_at IS NOT OLD.died_at
  OR NEW.first_at IS NOT OLD.first_at OR NEW.last_at IS NOT OLD.last_at OR NEW.tenant IS NOT OLD.tenant
  OR NEW.destination IS NOT OLD.destination OR NEW.handler IS NOT OLD.handler OR NEW.scope IS NOT OLD.scope
  OR NEW.ambiguous IS NOT OLD.ambiguous OR NEW.policy_version IS NOT OLD.policy_version
  OR (OLD.state <> 'open' AND NOT (OLD.state = 'redriven' AND NEW.state = 'open'))
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence; only its state changes, and closed is final'); END;
CREATE INDEX job_occurrence_requested ON job_occurrence (schedule, due_at) WHERE decision = 'requested';
CREATE INDEX redrive_item_reasons ON redrive_item (redrive, state, why, at) WHERE state IN ('failed', 'skipped');
CREATE UNIQUE INDEX foreign_letter_by_id ON foreign_letter (foreign_id, queue, ordinal);
CREATE INDEX foreign_letter_by_job ON foreign_letter (job_id, seq) WHERE job_id IS NOT NULL;
CREATE INDEX foreign_letter_by_body ON foreign_letter (body_hash, seq);
CREATE INDEX foreign_letter_by_parent ON foreign_letter (parent) WHERE parent IS NOT NULL;
CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON foreign_letter
BEGIN SELECT RAISE(ABORT, 'redrive: foreign_letter is append-only'); END;
CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON foreign_letter WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: foreign_letter is append-only'); END;
CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive_item
WHEN (NEW.redrive, NEW.dead_letter, NEW.event, NEW.destination, NEW.original)
    IS NOT (OLD.redrive, OLD.dead_letter, OLD.event, OLD.destination, OLD.original)
  OR (NEW.seq <> OLD.seq AND (OLD.event IS NULL OR 'to_go' NOT IN (OLD.state, NEW.state)))
  OR NOT (OLD.state = 'to_go' AND NEW.state IN ('under_way', 'skipped')
          OR OLD.state = 'under_way' AND NEW.state IN ('to_go', 'delivered', 'failed', 'skipped'))
  OR (OLD.event IS NOT NULL AND OLD.state = 'to_go' AND NEW.why = 'purged')
  OR (OLD.event IS NOT NULL AND NEW.state = 'to_go' AND NEW.seq <> 0)
BEGIN SELECT RAISE(ABORT, 'redrive: an item goes out once and ends once'); END;
CREATE INDEX pending_key_by_delivery ON pending_key (seq);
CREATE TRIGGER pause_no_delete BEFORE DELETE ON pause
WHEN OLD.swept_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: pause is append-only'); END;
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive
WHEN OLD.state IN ('freezing', 'releasing', 'halted') OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: a redrive is kept'); END;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
WHEN OLD.state = 'under_way' OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: an item is kept'); END;
CREATE INDEX order_member_by_key ON order_member (key_id, seq);
CREATE INDEX order_queue_by_key ON order_queue (key_id, place, seq);
CREATE INDEX order_turn_review ON order_turn (review_at) WHERE review_at IS NOT NULL;
CREATE TRIGGER delivery_state_legal BEFORE UPDATE ON delivery_state
WHEN (OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.share <> OLD.share
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND NEW.max_attempts <> OLD.max_attempts)
  OR (OLD.disposition <> 4 AND NEW.deadline_at <> OLD.deadline_at
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0
               AND (NEW.deadline_at > OLD.deadline_at OR OLD.blocked_at IS NOT NULL)))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at))
BEGIN
  SELECT RAISE(ABORT, 'redrive: illegal change of a delivery');
END;
CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON delivery_state
WHEN NEW.blocked_us IS NOT NULL AND NEW.disposition <> 1 AND NEW.blocked_at IS OLD.blocked_at
BEGIN
  INSERT INTO order_queue (seq, key_id, place)
  SELECT seq, key_id, place FROM order_member WHERE OLD.disposition = 4 AND seq = NEW.seq
  ORDER BY key_id & 1 DESC LIMIT 1
  ON CONFLICT DO NOTHING;
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = NEW.seq;
  DELETE FROM order_queue
  WHERE NEW.disposition > 1 AND seq = NEW.seq
    AND NOT (NEW.disposition = 4 AND EXISTS (
      SELECT 1 FROM order_member m WHERE m.seq = NEW.seq AND m.key_id = order_queue.key_id AND m.blocks_when_dead = 1));
  UPDATE order_queue SET place = NEW.available_at WHERE NEW.disposition = 0 AND seq = NEW.seq AND key_id & 1 = 0;
  UPDATE delivery_state
  SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, deadline_at = deadline_at % 30000000000000000 + 30000000000000000,
      blocked_at = CASE WHEN deadline_at >= 30000000000000000 THEN blocked_at ELSE (SELECT now FROM clock) END
  WHERE NEW.disposition = 0 AND (OLD.disposition <> 0 OR (NEW.hold = 0 AND OLD.hold <> 0)) AND seq = NEW.seq;
END;
CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_queue WHERE seq = OLD.seq;
END;
CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON delivery_state WHEN OLD.blocked_us IS NOT NULL
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_member WHERE seq = OLD.seq;
END;
CREATE INDEX batch_by_tenant ON batch (tenant, batch);
CREATE INDEX batch_closed ON batch (closed_at) WHERE closed_at IS NOT NULL;
CREATE INDEX batch_member_in_order ON batch_member (batch, member);
CREATE INDEX batch_callback_by_delivery ON batch_callback (seq);
CREATE INDEX batch_callback_by_time ON batch_callback (enqueued_at);
CREATE INDEX batch_watch_by_kind ON batch_watch (awaits);
CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON delivery_state
BEGIN UPDATE batch_member SET disposition = coalesce(disposition, OLD.disposition) WHERE seq = OLD.seq; END;
CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON job_result
BEGIN UPDATE batch_member SET value = OLD.value, omitted = OLD.omitted WHERE seq = OLD.seq; END;
CREATE INDEX tenant_schedule_due ON tenant_schedule (handler, check_at);
CREATE INDEX tenant_occurrence_decided ON tenant_occurrence (decided_at);
CREATE INDEX foreign_letter_by_key ON foreign_letter (key, seq) WHERE key IS NOT NULL;
CREATE INDEX operator_token_by_tenant ON operator_token (tenants) WHERE role = 'customer';
CREATE INDEX operator_token_by_actor ON operator_token (actor);
CREATE VIEW ledger_worker_release AS
SELECT worker, seen_at, stopped_at,
       ((CAST(version AS INTEGER) * 1000 + CAST(minor AS INTEGER)) * 1000
        + CAST(substr(minor, instr(minor, '.') + 1) AS INTEGER)) * 1000
       + CASE instr(version, '.dev') WHEN 0 THEN 999
              ELSE CAST(substr(version, instr(version, '.dev') + 4) AS INTEGER) END AS release_rank
FROM (SELECT worker, seen_at, stopped_at, version, substr(version, instr(version, '.') + 1) AS minor FROM worker);
CREATE TRIGGER worker_release_required AFTER INSERT ON worker
WHEN (SELECT release_rank FROM ledger_worker_release WHERE worker = NEW.worker)
     < (SELECT max(release_rank) FROM ledger_feature)
     -- It may be the child of a running worker.
     AND NOT EXISTS (SELECT 1 FROM worker w WHERE w.worker <> NEW.worker AND w.host = NEW.host
                     AND w.version = NEW.version AND w.stopped_at IS NULL AND w.seen_at >= NEW.seen_at - 120000000)
BEGIN
  SELECT RAISE(ABORT, 'this worker is too old: the ledger uses features that it lacks; upgrade it, or run redrive check with the newest release to list them');
END;
CREATE TRIGGER ledger_feature_count_throttled AFTER INSERT ON policy
WHEN (new.spec LIKE '%"count_throttled":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'count_throttled')
BEGIN
  INSERT INTO ledger_feature VALUES ('count_throttled', 0, '0.5.0', 5000999);
SELECT RAISE(ABORT, 'cannot start using retry policies with count_throttled while workers older than 0.5.0 are running') FROM ledger_worker_release
WHERE release_rank < 5000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_imports AFTER INSERT ON foreign_queue
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'imports')
BEGIN
  INSERT INTO ledger_feature VALUES ('imports', 0, '0.5.0', 5000999);
SELECT RAISE(ABORT, 'cannot start using imported dead letters while workers older than 0.5.0 are running') FROM ledger_worker_release
WHERE release_rank < 5000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_resends AFTER INSERT ON redrive
WHEN (new.selection LIKE '%"resend":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'resends')
BEGIN
  INSERT INTO ledger_feature VALUES ('resends', 0, '0.5.0', 5000999);
END;
CREATE TRIGGER ledger_feature_message_copies AFTER INSERT ON redrive
WHEN (new.selection LIKE '%"copies":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'message_copies')
BEGIN
  INSERT INTO ledger_feature VALUES ('message_copies', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using resends and redirected replays of imported messages while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_endpoints AFTER INSERT ON destination
WHEN (new.settings LIKE '%"stored:secret-%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'endpoints')
BEGIN
  INSERT INTO ledger_feature VALUES ('endpoints', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using customer endpoints while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_endpoints_update AFTER UPDATE OF settings ON destination
WHEN (new.settings LIKE '%"stored:secret-%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'endpoints')
BEGIN
  INSERT INTO ledger_feature VALUES ('endpoints', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using customer endpoints while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_signatures AFTER INSERT ON destination
WHEN (new.settings LIKE '%"signatures":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'signatures')
BEGIN
  INSERT INTO ledger_feature VALUES ('signatures', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using other signature formats while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_signatures_update AFTER UPDATE OF settings ON destination
WHEN (new.settings LIKE '%"signatures":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'signatures')
BEGIN
  INSERT INTO ledger_feature VALUES ('signatures', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using other signature formats while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_addressed_events AFTER INSERT ON event
WHEN (new.destination IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'addressed_events')
BEGIN
  INSERT INTO ledger_feature VALUES ('addressed_events', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_ordering AFTER INSERT ON order_member
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'ordering')
BEGIN
  INSERT INTO ledger_feature VALUES ('ordering', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_pools AFTER INSERT ON job_options
WHEN (new.pool IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'pools')
BEGIN
  INSERT INTO ledger_feature VALUES ('pools', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_job_options AFTER INSERT ON job_options
WHEN (new.options LIKE '%"timeout_us":%' OR new.options LIKE '%"retry_on":%' OR new.options LIKE '%"metadata":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'job_options')
BEGIN
  INSERT INTO ledger_feature VALUES ('job_options', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using jobs with their own timeout, retry_on or metadata while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_batches AFTER INSERT ON batch
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'batches')
BEGIN
  INSERT INTO ledger_feature VALUES ('batches', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_tenant_schedules AFTER INSERT ON tenant_schedule
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'tenant_schedules')
BEGIN
  INSERT INTO ledger_feature VALUES ('tenant_schedules', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_type_tags AFTER INSERT ON delivery
WHEN (CAST(substr(new.payload, 1, 3) AS TEXT) BETWEEN '{" ' AND '{"*' AND instr(new.payload, '"**":["types",') > 0) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'type_tags')
BEGIN
  INSERT INTO ledger_feature VALUES ('type_tags', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using UUIDs, dates and similar values in unannotated task parameters while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_raw_bodies AFTER INSERT ON delivery
WHEN (new.content_type = 'application/octet-stream' AND new.event_seq IS NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'raw_bodies')
BEGIN
  INSERT INTO ledger_feature VALUES ('raw_bodies', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using consumed messages with raw bodies while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_routed_messages AFTER INSERT ON delivery
WHEN (new.envelope_version IN (2, 3) AND new.handler LIKE 'queue.%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'routed_messages')
BEGIN
  INSERT INTO ledger_feature VALUES ('routed_messages', 0, '0.6.0', 6000999);
END;
CREATE INDEX order_member_by_name ON order_member (name, seq);
CREATE INDEX delivery_state_webhook_aside ON delivery_state (share)
  WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1;
CREATE INDEX destination_staff_disabled ON destination (tenant)
  WHERE enabled = 0 AND instr(name, '~') = 0 AND instr(settings, '"stored:secret-') = 0;
CREATE INDEX destination_unusable ON destination (tenant)
  WHERE enabled = 0 OR (settings NOT LIKE '%"until":null%' AND settings LIKE '%"until":%');
CREATE INDEX redrive_reserving ON redrive (redrive) WHERE reserved_to > 0;
CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON redrive_item
WHEN NEW.state IN ('skipped', 'to_go')
  AND (SELECT s.disposition = 4 AND s.blocked_us IS NOT NULL FROM delivery_state s WHERE s.seq = NEW.seq)
  AND (SELECT max(m.blocks_when_dead) FROM order_member m WHERE m.seq = NEW.seq) = 0
  AND (SELECT count(*) FROM redrive_item i
       WHERE i.seq = NEW.seq AND i.state || '' = 'to_go'
         AND i.dead_letter <= (SELECT r.reserved_to FROM redrive r WHERE r.redrive = i.redrive)
         AND (SELECT x.state FROM dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = NEW.seq;
  DELETE FROM order_queue WHERE seq = NEW.seq;
END;
CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON dead_letter
WHEN NEW.state = 'open'
  AND (SELECT count(*) FROM redrive_item i
       WHERE i.seq = NEW.seq AND i.dead_letter + 0 = NEW.dead_letter AND i.state || '' = 'under_way'
         AND (SELECT r.state = 'halted' AND i.dead_letter <= r.reserved_to FROM redrive r WHERE r.redrive = i.redrive)) > 0
BEGIN
  INSERT INTO order_queue (seq, key_id, place)
  SELECT m.seq, m.key_id, m.place FROM order_member m WHERE m.seq = NEW.seq AND m.key_id & 1 = 1
  ON CONFLICT DO NOTHING;
END;
CREATE INDEX foreign_task_by_age ON foreign_task (updated_at);
CREATE INDEX tenant_erasure_due ON tenant_erasure (due_at) WHERE due_at IS NOT NULL;
CREATE INDEX audit_by_tenant ON audit (tenant, audit);
CREATE TRIGGER audit_no_update BEFORE UPDATE ON audit
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR (NEW.audit, NEW.at, NEW.action, NEW.role, NEW.source, NEW.digest)
     IS NOT (OLD.audit, OLD.at, OLD.action, OLD.role, OLD.source, OLD.digest)
  OR iif(OLD.tenant IS NULL,
         (NEW.actor, NEW.target, NEW.reason, NEW.before, NEW.after)
           IS NOT (OLD.actor, OLD.target, OLD.reason, OLD.before, OLD.after),
         OLD.tenant = '' OR NEW.actor <> '[erased]' OR NEW.target <> '[erased]'
           OR coalesce(NEW.reason, NEW.before, NEW.after) IS NOT NULL)
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
WHEN NOT EXISTS (SELECT 1 FROM purging) OR NEW.excerpt IS NOT NULL
  OR (NEW.message IS NOT NULL AND NEW.message IS NOT OLD.message)
  OR (NEW.seq, NEW.fence, NEW.generation, NEW.number, NEW.worker, NEW.started_at, NEW.ended_at, NEW.duration, NEW.outcome,
      NEW.category, NEW.status, NEW.retry_after, NEW.next_at, NEW.deferrals, NEW.flags, NEW.location, NEW.stack)
     IS NOT
     (OLD.seq, OLD.fence, OLD.generation, OLD.number, OLD.worker, OLD.started_at, OLD.ended_at, OLD.duration, OLD.outcome,
      OLD.category, OLD.status, OLD.retry_after, OLD.next_at, OLD.deferrals, OLD.flags, OLD.location, OLD.stack)
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive
WHEN OLD.state <> 'freezing' AND (
  NEW.digest <> OLD.digest OR NEW.selected <> OLD.selected OR NEW.author <> OLD.author OR NEW.attempts <> OLD.attempts
  OR NEW.reason <> OLD.reason OR NEW.selection <> OLD.selection OR NEW.canary <> OLD.canary
  OR NEW.halt_percent <> OLD.halt_percent OR NEW.interval_ns <> OLD.interval_ns OR NEW.expires_at <> OLD.expires_at
  OR NEW.second_person <> OLD.second_person
  OR (NEW.shown <> OLD.shown AND NOT EXISTS (SELECT 1 FROM purging))
  OR (OLD.approver IS NOT NULL AND NEW.approver IS NOT OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state))
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE INDEX event_unreferenced ON event (tenant, event_seq) WHERE fan_out = 0 OR purged_at + 0 IS NOT NULL;
CREATE INDEX attempt_by_stack ON attempt (stack) WHERE stack IS NOT NULL;
CREATE INDEX operator_token_by_scope ON operator_token ((CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END));
CREATE INDEX pause_by_scope ON pause (name, kind);
CREATE INDEX redrive_incomplete ON redrive (redrive) WHERE digest = '';
CREATE INDEX batch_watch_armed ON batch_watch (armed_seq) WHERE armed_seq IS NOT NULL;
CREATE INDEX batch_watch_unarmed ON batch_watch (seq) WHERE coalesce(armed_seq, -1) <> seq;
CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON delivery_state
WHEN (NEW.is_watched IS NOT NULL AND NEW.disposition > 1) OR OLD.disposition = 4
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
CREATE TRIGGER transition_batch_signal AFTER INSERT ON transition WHEN NEW.kind IN ('evidence_delivered', 'evidence_no_op')
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
CREATE TRIGGER ledger_feature_versioned_events AFTER INSERT ON event
WHEN (new.payload_version IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'versioned_events')
BEGIN
  INSERT INTO ledger_feature VALUES ('versioned_events', 0, '0.7.0.dev1', 7000001);
SELECT RAISE(ABORT, 'cannot start using versioned events while workers older than 0.7.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 7000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_delayed_events AFTER INSERT ON event
WHEN (new.delayed_until IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'delayed_events')
BEGIN
  INSERT INTO ledger_feature VALUES ('delayed_events', 0, '0.7.0.dev1', 7000001);
END;
CREATE TRIGGER ledger_feature_event_schedules AFTER INSERT ON tenant_schedule
WHEN (new.event_type IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'event_schedules')
BEGIN
  INSERT INTO ledger_feature VALUES ('event_schedules', 0, '0.7.0.dev1', 7000001);
END;
CREATE TRIGGER ledger_feature_event_schedules_update AFTER UPDATE OF event_type ON tenant_schedule
WHEN (new.event_type IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'event_schedules')
BEGIN
  INSERT INTO ledger_feature VALUES ('event_schedules', 0, '0.7.0.dev1', 7000001);
END;
CREATE INDEX batch_open ON batch (batch) WHERE closed_at IS NULL;
CREATE INDEX delivery_state_watched ON delivery_state ((seq + 0)) WHERE is_watched = 1 AND disposition + 0 <= 1;
CREATE TRIGGER ledger_feature_internal_destinations AFTER INSERT ON destination
WHEN (new.tenant = '') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'internal_destinations')
BEGIN
  INSERT INTO ledger_feature VALUES ('internal_destinations', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using internal destinations while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_channels AFTER INSERT ON destination
WHEN (new.settings LIKE '%"channels":[%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'channels')
BEGIN
  INSERT INTO ledger_feature VALUES ('channels', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using destinations with channels while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_channels_update AFTER UPDATE OF settings ON destination
WHEN (new.settings LIKE '%"channels":[%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'channels')
BEGIN
  INSERT INTO ledger_feature VALUES ('channels', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using destinations with channels while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE INDEX event_unsent ON event (accepted_at) WHERE fan_out = 0 AND destination IS NOT NULL;
CREATE TRIGGER ledger_feature_version_schemas AFTER INSERT ON version_schema
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'version_schemas')
BEGIN
  INSERT INTO ledger_feature VALUES ('version_schemas', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using schemas for single event versions while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER delivery_refuses_job_type BEFORE INSERT ON delivery
WHEN new.handler = 'webhook' AND EXISTS (
  SELECT 1 FROM destination d CROSS JOIN subscription s CROSS JOIN event e
  WHERE d.tenant = '' AND s.destination_id = d.destination_id AND e.event_seq = new.event_seq
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_type GLOB s.filter
    AND EXISTS (
      WITH RECURSIVE unmatched (pattern, type) AS (
        SELECT s.filter || '.', e.event_type || '.'
        UNION ALL
        SELECT substr(pattern, instr(pattern, '.') + 1), substr(type, instr(type, '.') + 1) FROM unmatched
        WHERE type <> '' AND substr(pattern, 1, instr(pattern, '.')) IN ('*.', substr(type, 1, instr(type, '.'))))
      SELECT 1 FROM unmatched WHERE pattern = CASE type WHEN '' THEN '' ELSE '**.' END)
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event   -- a delivery from before the subscription
                    WHERE x.event_seq = new.event_seq AND x.destination = new.destination))
BEGIN
  -- Older releases recognize the first five words as a version error.
  SELECT RAISE(ABORT, 'this worker is too old to keep jobs from tenants; upgrade every process that publishes to 0.8.0');
END;
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_archive_row_untagged ON redrive_archive_row (part) WHERE columns NOT GLOB '#*';
CREATE TRIGGER redrive_convert_batch AFTER UPDATE OF due_at ON redrive_archive
WHEN NEW.due_at IS NOT NULL OR NEW.records = 0 AND NEW.erase_at IS NOT NULL
BEGIN UPDATE redrive_archive SET erase_at = NEW.due_at, due_at = NULL WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_new_batch AFTER INSERT ON redrive_archive WHEN NEW.due_at IS NOT NULL
BEGIN UPDATE redrive_archive SET due_at = due_at WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_part AFTER UPDATE OF id ON redrive_archive_part WHEN NEW.table_name IS NULL
BEGIN
    INSERT INTO redrive_archive_row (part, number, deleted_from, columns, cells)
    SELECT
        NEW.id, key + 1,
        (SELECT json_extract(NEW.layout, '$.table') WHERE json_extract(NEW.layout, '$.row_key') IS NULL),
        (SELECT json_group_object(hex(value), key) FROM json_each(NEW.layout, '$.columns')), value
    FROM json_each(NEW.data); UPDATE redrive_archive_part
    SET table_name = json_extract(layout, '$.table'), layout = rtrim(layout, '}') || ', "upgrade redrive to read this archive": true}', data = ''
    WHERE id = NEW.id; END;
CREATE TRIGGER redrive_convert_new_part AFTER INSERT ON redrive_archive_part WHEN NEW.table_name IS NULL
BEGIN UPDATE redrive_archive_part SET id = random() WHERE archive = NEW.archive AND position = NEW.position; END;
CREATE INDEX redrive_archive_part_layout ON redrive_archive_part (table_name, layout);
CREATE INDEX redrive_partition_tenant ON redrive_partition (tenant);
CREATE INDEX redrive_archive_erase ON redrive_archive (policy, erase_at);
CREATE INDEX redrive_archive_sweep ON redrive_archive (sweep, number);
CREATE INDEX redrive_archive_tenant ON redrive_archive (tenant, sweep, number);
CREATE INDEX redrive_archive_part_source ON redrive_archive_part (source, table_name);
CREATE UNIQUE INDEX redrive_archive_part_id ON redrive_archive_part (id);
CREATE INDEX redrive_outbox_due ON redrive_outbox (policy, due_at);
CREATE INDEX redrive_outbox_handler ON redrive_outbox (handler);
CREATE INDEX redrive_outbox_tenant ON redrive_outbox (tenant);
CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE TRIGGER "redrive_hold_placed_legal_hold_tenant_id" AFTER INSERT ON "legal_hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant_id", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_legal_hold_tenant_id" AFTER UPDATE ON "legal_hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant_id", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
