BEGIN TRANSACTION;
CREATE TABLE api_token (name TEXT, secret TEXT);
INSERT INTO "api_token" VALUES('admin','redrive_0YCvZHk10Dpc83_isbNu4s3En1yu2n0VIeA8tUPpNdY');
INSERT INTO "api_token" VALUES('revoked','redrive_HpbUfKvptTSZyWpP--_0_plw7HLCPoqvX1u35UGllNU');
INSERT INTO "api_token" VALUES('scoped','redrive_GXVf0E5lLBkQHFC4JRLWqnIHBgaMgpna_EyqskNZrWA');
CREATE TABLE archived (id INTEGER);
INSERT INTO "archived" VALUES(1);
INSERT INTO "archived" VALUES(2);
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
  excerpt     TEXT, location TEXT, message TEXT,
  PRIMARY KEY (seq, fence)
) STRICT, WITHOUT ROWID;
INSERT INTO "attempt" VALUES(1,1,0,1,1,1799408722853902,1799408722855810,233,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(1,2,1,1,2,1799408723789216,1799408723792493,681,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,1,1799408722858642,1799408722860085,268,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(2,2,1,1,2,1799408723792493,1799408723794452,237,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,1,1799408722846806,1799408722851269,335,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(3,2,1,1,4,1799408728645838,1799408728649520,626,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,1,1799408722855810,1799408722857527,194,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(4,2,1,1,4,1799408728649520,1799408728652224,764,'retryable','retry_requested',NULL,600000000,1799409329630155,0,0,NULL,'shop.py:27 in bill',NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,1,1799408722860085,1799408722864731,451,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,1,1799408722864731,1799408722866488,178,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,1,1799408722851269,1799408722853902,254,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,1,1799408722842583,1799408722846806,1170,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:24 in bill',NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,3,1799408726457943,1799408726460275,304,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(10,1,0,1,3,1799408726392000,1799408726457943,62537,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,3,1799408726466449,1799408726467506,96,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,3,1799408726470568,1799408726474256,87,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,4,1799408728542242,1799408728645838,99711,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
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
, role TEXT, source TEXT) STRICT;
INSERT INTO "audit" VALUES(1,1799408722701714,'library','token.created','token admin',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-08T11:45:22.701714Z"}',X'1A26FDC67D77C635BC7A24F473A89571FE938D1483E1623266F4BCD3BF333344',NULL,NULL);
INSERT INTO "audit" VALUES(2,1799408722703348,'library','token.created','token revoked',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-08T11:45:22.703348Z"}',X'EE581D600D9827806DC732CA580205460EE11CDF065EBBEA8D44C12B720F68F6',NULL,NULL);
INSERT INTO "audit" VALUES(3,1799408722704162,'library','token.created','token scoped',NULL,NULL,'{"role": "operator", "tenants": ["finished"], "event_types": null, "expires_at": "2027-04-08T11:45:22.704162Z"}',X'EAEBA14C76ABAE9AEF95A0977782CCAFEE36576F3664316522A07AB71D7E66EB',NULL,NULL);
INSERT INTO "audit" VALUES(4,1799408722704899,'library','token.revoked','token revoked',NULL,NULL,NULL,X'07AD1DF474B16B760AB28653A0F0E4C1F6697D4F49189302F41B7BB8AC32D762',NULL,NULL);
INSERT INTO "audit" VALUES(5,1799408722958867,'ann','token.created','token dashboard',NULL,NULL,'{"role": "viewer", "tenants": ["acme"], "event_types": ["order.*"], "expires_at": "2027-02-07T11:45:22.958867Z"}',X'DCC775E9C1B1DC6DA5D7213473636A165E99D7A9EC3FDC2FF8E26989502C05B7','admin','cli');
INSERT INTO "audit" VALUES(6,1799408723026181,'ann','token.revoked','token dashboard','unused',NULL,NULL,X'A73BC90E39CACBE33966242AD3D71E55622A5A5C1304C18294F85A44E6988898','admin','cli');
INSERT INTO "audit" VALUES(7,1799408723303261,'ann','recovery.rules','recovery.rules','policy','{"approve_over": 1000}','{"approve_over": 1}',X'CDC14CA50F6B7802B7EC5D6833B5D4E1AA57A6F81646284E2F8D1652D7329BDE','admin','cli');
INSERT INTO "audit" VALUES(8,1799408723408531,'ann','redrive.plan','rdr_7k3b7fv768b5fb7ed480vp6365','fixed',NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "selected": 2, "rate": "100/s", "canary": 20}',X'FF49CD2F6C2FD225838E81C9DBC1408A7740E909AD6640D69BFB9E980361A4B6','admin','cli');
INSERT INTO "audit" VALUES(9,1799408723615184,'bob','redrive.approve','rdr_7k3b7fv768b5fb7ed480vp6365','checked',NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "selected": 2, "rate": "100/s", "expires_at": "2027-01-08T13:45:23.405559Z"}',X'DB61D33957B1F28E7658F29764C3FE1C6CAFA6BC9587EFC8ED6C4CCD1477188D','admin','cli');
INSERT INTO "audit" VALUES(10,1799408723690345,'ann','redrive.start','rdr_7k3b7fv768b5fb7ed480vp6365','fixed',NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "rate": "100/s"}',X'4ADC8C1FE2F8499011B25F2BE5555FC8BF3A9FC0ECA99AC03E8EB2768B95DEB3','admin','cli');
INSERT INTO "audit" VALUES(11,1799408723805538,'redrive','redrive.done','rdr_7k3b7fv768b5fb7ed480vp6365',NULL,NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "selected": 2, "skipped": 0, "delivered": 2, "failed": 0}',X'7FB2A7033410B456980C084F503D4850F1D23D8BE5952CBB30480DE90BDA532A',NULL,NULL);
INSERT INTO "audit" VALUES(12,1799408724007911,'ann','recovery.rules','recovery.rules','policy','{"approve_over": 1}','{"approve_over": 100}',X'051B930688C9E28499D17819829A245BFF3079B57CAFEDB0376AAF4C2BD817A0','admin','cli');
INSERT INTO "audit" VALUES(13,1799408724095750,'ann','redrive.plan','rdr_4rgvfdyet7y3p67vftarbafbvw','fixed',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "selected": 1, "rate": "10/s", "canary": 20}',X'7A150CB6EB58B1A1CA482306AE17C8EDE341BE84562811D203A8CC08DC5B1FFD','admin','cli');
INSERT INTO "audit" VALUES(14,1799408724226566,'ann','redrive.reject','rdr_4rgvfdyet7y3p67vftarbafbvw','early',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091"}',X'FBFBB61F8B06210E4AF46DFC2DA6D55DA09A9862C20FD95DD422156CD5EC6C37','admin','cli');
INSERT INTO "audit" VALUES(15,1799408724323399,'ann','redrive.plan','rdr_65m77yp5kc423pp54fqcf9rr8q','fixed',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "selected": 1, "rate": "10/s", "canary": 20}',X'ADC550A796E89A3F48F485460BC0BA5C26C7C8BC6CCBCD00BFCCFA6CF2DE676B','admin','cli');
INSERT INTO "audit" VALUES(16,1799408724400107,'ann','redrive.start','rdr_65m77yp5kc423pp54fqcf9rr8q','fixed',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "rate": "10/s"}',X'18BC982C5AC1C4ED6F9014D2149BC821B18D04D15027A15322A1D839B7BA44C7','admin','cli');
INSERT INTO "audit" VALUES(17,1799408724467784,'ann','redrive.halt','rdr_65m77yp5kc423pp54fqcf9rr8q','check','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "releasing", "rate": "10/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "halted", "rate": "10/s"}',X'F00FC02B21B0CF47CCEA0F39457CE92EB97C3C6F6EDF71117A0DFFA02B5B4896','admin','cli');
INSERT INTO "audit" VALUES(18,1799408724541286,'ann','redrive.resume','rdr_65m77yp5kc423pp54fqcf9rr8q','checked','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "halted", "rate": "10/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "releasing", "rate": "10/s"}',X'05D79AD6700930AB38DCAB3D3F601E16EEB4488A3E040D065D8C6ED7121BA22E','admin','cli');
INSERT INTO "audit" VALUES(19,1799408724603722,'ann','redrive.rate','rdr_65m77yp5kc423pp54fqcf9rr8q','slower','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "rate": "10/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "rate": "5/s"}',X'FF4384E23B0EDFF8DCBA36696F8A9B57BB4094F9EB1B710437405594E7C08B5C','admin','cli');
INSERT INTO "audit" VALUES(20,1799408724671528,'ann','redrive.end','rdr_65m77yp5kc423pp54fqcf9rr8q','enough','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "releasing", "rate": "5/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "ended", "rate": "5/s"}',X'8F58A8103E13F5708FCDA761A531249DEF57A603B552824FD2F540974E7D2129','admin','cli');
INSERT INTO "audit" VALUES(21,1799408724834319,'ann','dead.discarded','dead letters','obsolete',NULL,'{"dead_letters": 1, "asked": {"tenant": "other", "state": "open", "generations": 3}}',X'F1AA8A286D23CC482FA96B2832C3811AE9D2E439FDB9E8A2A3E1738FD9FB4139','admin','cli');
INSERT INTO "audit" VALUES(22,1799408725074132,'ann','dead.corrected','dlv_50jabkm458djbw09ceqak9g5ve','typo',NULL,'{"delivery": "dlv_31mfj1csqvczf9avtcn5fnvygk"}',X'737162AB400CBF1089E8AB3345C7A3ADC3E0892D5CF283FD75DDEE2B7E33D83C','admin','cli');
INSERT INTO "audit" VALUES(23,1799408725206661,'ann','schedule.triggered','schedule report','missed',NULL,'{"first": "2025-01-01T01:00Z", "last": "2025-01-01T01:00Z", "runs": 1}',X'6FD8E26E4080E16068D3B47C0A30DD0B5C45F8313C0D496149A805DF56836E58','admin','cli');
INSERT INTO "audit" VALUES(24,1799408725271302,'ann','schedule.triggered','schedule report',NULL,NULL,'{"first": "2026-01-01T01:00Z", "last": "2026-01-01T01:00Z", "runs": 1}',X'35C243FDED1ACD850D1B6A9C0D90257E3B25D6767CE81226C0120B36DCDD5D59','admin','cli');
INSERT INTO "audit" VALUES(25,1799408725952446,'ann','sweep.run','sweep notes:2021-01-01T00:00Z',NULL,NULL,NULL,X'23E444D73604FBB288783B8CC1BF838D8935A73A867608D0C3BF5E34F8B834E8','admin','cli');
INSERT INTO "audit" VALUES(26,1799408726138432,'ann','sweep.cancelled','sweep notes:2021-01-01T00:00Z','check',NULL,NULL,X'3CE16B47BB336EABC0F0F35E67E488626DE0AB1F09B6FE1D9C1940D199072143','admin','cli');
INSERT INTO "audit" VALUES(27,1799408726234162,'ann','sweep.resumed','sweep notes:2021-01-01T00:00Z',NULL,NULL,NULL,X'F7DC20D183FA328BD2528F12504C7E48A7E774550EA65155773F8E3DD785D340','admin','cli');
INSERT INTO "audit" VALUES(28,1799408726965252,'ann','schedule.paused','schedule report','audit',NULL,NULL,X'3B160713A19B99F4339768E8515314EE713103CDF0E59CA61DB2B474367C551F','admin','cli');
INSERT INTO "audit" VALUES(29,1799408727035345,'ann','schedule.resumed','schedule report',NULL,NULL,NULL,X'DEAE8BCBD7251E4357AAA0FE4960EEA4CD43A5720EFDE3BCE79811CDEC528AFD','admin','cli');
INSERT INTO "audit" VALUES(30,1799408727931754,'ann','redrive.plan','rdr_6fejam66c9k4z0f184qpw0wzk8','fixed',NULL,'{"digest": "efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9", "selected": 4, "rate": "100/s", "canary": 2}',X'6C3DEF5BB35D55201FFF730735B3C2353ED0B5107299558D5AA3775E5389ECF8','admin','cli');
INSERT INTO "audit" VALUES(31,1799408728040635,'ann','redrive.start','rdr_6fejam66c9k4z0f184qpw0wzk8','fixed',NULL,'{"digest": "efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9", "rate": "100/s"}',X'C10BC978E5BFAD32204C05F96094B4335D867ECE8ABEF4A3CE2FADDFD4AB4098','admin','cli');
INSERT INTO "audit" VALUES(32,1799408728290138,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'4D5FAA1318F16279C74B411361DDD436C01DF646B32FB3440F8747FDFFF3FB4A','admin','cli');
INSERT INTO "audit" VALUES(33,1799408728429172,'ann','gate.paused','tenant globex','maintenance',NULL,'{"age": "run", "pause": 1, "until": null}',X'534DC141C22EF1D701DFA6E86C489D3048461D0038ACC4F9F9DDDBB0E17D6805','admin','cli');
INSERT INTO "audit" VALUES(34,1799408728811356,'ann','sweep.run','sweep uploads:2026-01-01T00:00Z',NULL,NULL,NULL,X'CD221920D5B3DB6734D5E432B381F88669BEE98D02EDDBC9C482508E899E5331','admin','cli');
CREATE TABLE breaker_window (
  destination TEXT    NOT NULL PRIMARY KEY,
  from_at     INTEGER NOT NULL,
  succeeded   INTEGER NOT NULL,
  failed      INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1799408729003933);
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
INSERT INTO "dead_letter" VALUES(1,8,0,'discarded','bill','typo',NULL,'','permanent','rejected',1,1799408722842583,1799408722846806,0,7880047832668983803,1799408722846806);
INSERT INTO "dead_letter" VALUES(2,3,0,'redriven','bill','running',NULL,'','permanent','rejected',1,1799408722846806,1799408722851269,0,7880047832668983803,1799408722851269);
INSERT INTO "dead_letter" VALUES(3,7,0,'discarded','bill','other',NULL,'','permanent','rejected',1,1799408722851269,1799408722853902,0,7880047832668983803,1799408722853902);
INSERT INTO "dead_letter" VALUES(4,1,0,'redriven','bill','finished',NULL,'','permanent','rejected',1,1799408722853902,1799408722855810,0,7880047832668983803,1799408722855810);
INSERT INTO "dead_letter" VALUES(5,4,0,'redriven','bill','running',NULL,'','permanent','rejected',1,1799408722855810,1799408722857527,0,7880047832668983803,1799408722857527);
INSERT INTO "dead_letter" VALUES(6,2,0,'redriven','bill','finished',NULL,'','permanent','rejected',1,1799408722858642,1799408722860085,0,7880047832668983803,1799408722860085);
INSERT INTO "dead_letter" VALUES(7,5,0,'open','bill','running',NULL,'','permanent','rejected',1,1799408722860085,1799408722864731,0,7880047832668983803,1799408722864731);
INSERT INTO "dead_letter" VALUES(8,6,0,'open','bill','running',NULL,'','permanent','rejected',1,1799408722864731,1799408722866488,0,7880047832668983803,1799408722866488);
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
INSERT INTO "delivery" VALUES(1,X'8F655CC71DC11CA18B57D31D4638B11B','bill','finished',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581522690484,1799408722690484,1799408722690484,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'78548FF6CB2077CB11573104DCFBAA85','bill','finished',NULL,'','1',NULL,X'31','application/json',1,7880047832668983803,24,1799581522693969,1799408722693969,1799408722693969,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'A076CD9FEDDC2A4B9454040D042CD63A','bill','running',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581522695612,1799408722695612,1799408722695612,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'4A6D9465379FE8D263AD2E8E6EF3F004','bill','running',NULL,'','1',NULL,X'31','application/json',1,7880047832668983803,24,1799581522696549,1799408722696549,1799408722696549,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'968209F0F56EDAE65157A246B64E9FA4','bill','running',NULL,'','2',NULL,X'32','application/json',1,7880047832668983803,24,1799581522697444,1799408722697444,1799408722697444,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'EF6E13A592BB57B52915280E2D86CB92','bill','running',NULL,'','3',NULL,X'33','application/json',1,7880047832668983803,24,1799581522698229,1799408722698229,1799408722698229,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'207A19F4398A8B901DB6259368B06A6E','bill','other',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581522699035,1799408722699035,1799408722699035,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'A092973A10A86C97C0258EBAA698176E','bill','typo',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581522700836,1799408722700836,1799408722700836,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'61A3E41666FB67DE956F4CA95F5DFA13','bill','typo',NULL,'','redrive/corrected/dlv_50jabkm458djbw09ceqak9g5ve',NULL,X'37','application/json',1,7880047832668983803,24,1799581525074132,1799408725074132,1799408725074132,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'8E85192AC7576214693B5716B95C9FB1','cleanup','acme',NULL,'notes','notes:2021-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032312D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944725981838,1799408725981838,1799408725981838,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'8299446AEC8D697426879A2F15DFB967','report','default',NULL,'','report:2025-01-01T01:00Z',NULL,X'7B22647565223A22323032352D30312D30315430313A30305A227D','application/json',1,7880047832668983803,24,1799581526463130,1799408726463130,1735693200000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'1B6C46C758A05D293064BC4E9969EE71','report','default',NULL,'','report:2026-01-01T01:00Z',NULL,X'7B22647565223A22323032362D30312D30315430313A30305A227D','application/json',1,7880047832668983803,24,1799581526468983,1799408726468983,1767229200000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944728319879,1799408728319879,1799408728319879,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'99D6224D6322A14100F1D727061444DE','cleanup','globex',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944728319879,1799408728319879,1799408728319879,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'235681590270C6410054534F68A25CD2','cleanup','acme',NULL,'uploads','uploads:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944728841280,1799408728841280,1799408728841280,0,NULL,NULL);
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
  last_category    TEXT, share INTEGER NOT NULL DEFAULT 0, stage INTEGER NOT NULL DEFAULT 0,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(1,8507296700435535187,988810272183924914,2,2,2,0,1,1,3,1799581523740950,1799408723740950,2,NULL,NULL,NULL,0,0,0,0,'ok',5887028220617003750,0);
INSERT INTO "delivery_state" VALUES(2,8507296700435535187,988810272183924914,2,2,2,0,1,1,3,1799581523740950,1799408723740950,2,NULL,NULL,NULL,0,0,0,0,'ok',5887028220617003750,0);
INSERT INTO "delivery_state" VALUES(3,8507296700435535187,8354392171476099872,2,2,2,0,1,1,3,1799581528486754,1799408728486754,2,NULL,NULL,NULL,0,0,0,0,'ok',4281383541316770501,0);
INSERT INTO "delivery_state" VALUES(4,8507296700435535187,8354392171476099872,1,2,0,0,1,1,3,1799581528486754,1799409329630155,2,NULL,NULL,NULL,0,0,0,0,'retry_requested',4281383541316770501,1);
INSERT INTO "delivery_state" VALUES(5,8507296700435535187,8354392171476099872,0,2,4,0,0,1,24,1799581522697444,1799408722697444,1,NULL,NULL,NULL,0,0,0,0,'rejected',4281383541316770501,0);
INSERT INTO "delivery_state" VALUES(6,8507296700435535187,8354392171476099872,0,2,4,0,0,1,24,1799581522698229,1799408722698229,1,NULL,NULL,NULL,0,0,0,0,'rejected',4281383541316770501,0);
INSERT INTO "delivery_state" VALUES(7,8507296700435535187,2149022408629270601,0,2,4,0,0,1,24,1799581522699035,1799408722699035,1,NULL,NULL,NULL,0,0,0,0,'rejected',5472116634295329541,0);
INSERT INTO "delivery_state" VALUES(8,8507296700435535187,8440756322467912966,0,2,4,0,0,1,24,1799581522700836,1799408722700836,1,NULL,NULL,NULL,0,0,0,0,'rejected',634112909985949708,0);
INSERT INTO "delivery_state" VALUES(9,8507296700435535187,8440756322467912966,0,2,2,0,0,1,24,1799581525074132,1799408725074132,1,NULL,NULL,NULL,0,0,0,0,'ok',634112909985949708,0);
INSERT INTO "delivery_state" VALUES(10,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830944725981838,1799408725981838,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(11,2849015702565580360,3043496451091571730,0,2,2,0,0,1,24,1799581526463130,1735693200000000,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(12,2849015702565580360,3043496451091571730,0,2,2,0,0,1,24,1799581526468983,1767229200000000,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(13,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830944728319879,1799408728319879,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(14,4226838477263479677,3078560803311976690,0,2,0,0,0,0,24,1830944728319879,1799408728319879,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0);
INSERT INTO "delivery_state" VALUES(15,4226838477263479677,2001570675947621763,0,2,1,0,0,1,24,1830944728841280,1799408728841280,1,5,1799408759003933,1799408729003933,0,0,0,0,NULL,7319285871356808177,0);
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
, purged_at INTEGER) STRICT;
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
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
) STRICT;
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
  probe_fence   INTEGER,
  UNIQUE (kind, name)
) STRICT;
INSERT INTO "gate" VALUES(1,3,'globex',NULL,NULL,NULL,NULL,0,NULL,1,NULL,0,NULL,NULL,NULL,NULL,0,NULL,1,9223372036854775807,0,NULL,NULL,0,0,NULL,NULL);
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
INSERT INTO "generation" VALUES(1,1,X'D018FF9A40CF79AC50BE784E910D7642',0,3,1799581523740950,7880047832668983803,1,1799408723740950);
INSERT INTO "generation" VALUES(2,1,X'743638D968297579C939A059D11BF8B8',0,3,1799581523740950,7880047832668983803,1,1799408723740950);
INSERT INTO "generation" VALUES(3,1,X'CC412D9BD7282CB3E333C5C796576D81',0,3,1799581528486754,7880047832668983803,4,1799408728486754);
INSERT INTO "generation" VALUES(4,1,X'414FCE9DEFB70BD84D9F730237C52A3C',0,3,1799581528486754,7880047832668983803,4,1799408728486754);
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
INSERT INTO "identity" VALUES(1,X'8F655CC71DC11CA18B57D31D4638B11B',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408722690484,NULL);
INSERT INTO "identity" VALUES(2,X'78548FF6CB2077CB11573104DCFBAA85',X'C36F571CE5B2B5ACE3D27E6FE312EEFA8E82613B3E3D28DA71398B7E3DDDFE4F',1799408722693969,NULL);
INSERT INTO "identity" VALUES(3,X'A076CD9FEDDC2A4B9454040D042CD63A',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408722695612,NULL);
INSERT INTO "identity" VALUES(4,X'4A6D9465379FE8D263AD2E8E6EF3F004',X'C36F571CE5B2B5ACE3D27E6FE312EEFA8E82613B3E3D28DA71398B7E3DDDFE4F',1799408722696549,NULL);
INSERT INTO "identity" VALUES(5,X'968209F0F56EDAE65157A246B64E9FA4',X'97135DAF2E82443D8206D4153E523107A628A723D091DE2B02D831D1E4B8A24D',1799408722697444,NULL);
INSERT INTO "identity" VALUES(6,X'EF6E13A592BB57B52915280E2D86CB92',X'16405401F77E25A6ED69632549524E28E78A2129688201E379D22BCFBCCB6539',1799408722698229,NULL);
INSERT INTO "identity" VALUES(7,X'207A19F4398A8B901DB6259368B06A6E',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408722699035,NULL);
INSERT INTO "identity" VALUES(8,X'A092973A10A86C97C0258EBAA698176E',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408722700836,NULL);
INSERT INTO "identity" VALUES(9,X'61A3E41666FB67DE956F4CA95F5DFA13',X'9F58990BDA605A5E6F935365A18652E89FD6968299D2E6B5400D26096893E781',1799408725074132,NULL);
INSERT INTO "identity" VALUES(10,X'8E85192AC7576214693B5716B95C9FB1',X'21E451133297B1B7A91DB8CE5FA38E0B38C943BBEAC352975F3B18A17E6F7B7F',1799408725981838,NULL);
INSERT INTO "identity" VALUES(11,X'8299446AEC8D697426879A2F15DFB967',X'77374898109F5DA8E65CAD3C53F9AFF86835210FF35093B97AD682D061A462B7',1799408726463130,NULL);
INSERT INTO "identity" VALUES(12,X'1B6C46C758A05D293064BC4E9969EE71',X'18DF04973EE20DDA57FDEE38D6A3FC2B57BBE55169FBD71FEDB509C24DF58F93',1799408726468983,NULL);
INSERT INTO "identity" VALUES(13,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408728319879,NULL);
INSERT INTO "identity" VALUES(14,X'99D6224D6322A14100F1D727061444DE',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408728319879,NULL);
INSERT INTO "identity" VALUES(15,X'235681590270C6410054534F68A25CD2',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1799408728841280,NULL);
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
INSERT INTO "job_occurrence" VALUES('report',1735693200000000,'run',1799408726463130,11,'ann');
INSERT INTO "job_occurrence" VALUES('report',1767229200000000,'run',1799408726468983,12,'ann');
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
INSERT INTO "job_schedule" VALUES('hourly','every 1h','hourly',4,1799408728658559,1799409600000000,NULL,NULL,NULL,NULL);
INSERT INTO "job_schedule" VALUES('report','0 2 1 1 * Europe/Berlin','report',4,1799408722870336,1830301200000000,12,NULL,NULL,NULL);
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1799408722550828,0);
CREATE TABLE legal_hold (note_id INTEGER, tenant_id TEXT, released_at TIMESTAMP);
INSERT INTO "legal_hold" VALUES(5,'globex',NULL);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL);
INSERT INTO "note" VALUES(4,'globex','2022-01-01 00:00:00.000000');
INSERT INTO "note" VALUES(5,'globex','2022-01-01 00:00:00.000000');
INSERT INTO "note" VALUES(6,'globex','2022-01-01 00:00:00.000000');
INSERT INTO "note" VALUES(7,'globex','2022-01-01 00:00:00.000000');
INSERT INTO "note" VALUES(8,'globex','2999-01-01 00:00:00.000000');
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id   TEXT    NOT NULL UNIQUE,        -- tok_...
  kind       TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest     BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor      TEXT    NOT NULL,
  role       TEXT    NOT NULL CHECK (role IN ('viewer', 'operator', 'approver', 'admin')),
  tenants    TEXT,                           -- JSON; null: all
  created_at INTEGER NOT NULL,
  created_by TEXT    NOT NULL,
  expires_at INTEGER NOT NULL,
  parent     INTEGER,                        -- of a session: the token that it began with
  ended_at   INTEGER,                        -- revoked, used up, or signed out
  ended_by   TEXT
, event_types TEXT) STRICT;
INSERT INTO "operator_token" VALUES(1,'tok_6t07m90y3qa0rg48kkyzgbnebx','token',X'3CC56AA928DFF9F7547ACB52AE61EF88AAC0973699B27794961D1844795BEE6C','admin','admin',NULL,1799408722701714,'library',1807184722701714,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(2,'tok_1hvx9vqazq8nepjercta8v9ns0','token',X'4E141E1CBEEADDF6494C5C6489D76AD2482F78FAE7CFA6579DF72CF5541B5AC4','revoked','admin',NULL,1799408722703348,'library',1807184722703348,NULL,1799408722704899,'library',NULL);
INSERT INTO "operator_token" VALUES(3,'tok_5bapc5hknhkj95epe4m2tfs2ax','token',X'A0B54AA4C437130FDEF9715C8E8D9C8EF60BD8A702AF96C10AFE8180CEA274FB','scoped','operator','["finished"]',1799408722704162,'library',1807184722704162,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(4,'tok_7wvbgtg8jzcpr4qw58k6dxrne5','token',X'61C27932EC412E9EC44A3B9F99D183CBBB146DD1E8CDD7F8F7B87E1AA0589C99','dashboard','viewer','["acme"]',1799408722958867,'ann',1802000722958867,NULL,1799408723026181,'ann','["order.*"]');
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
INSERT INTO "pause" VALUES(1,3,'globex',0,1799408728429172,NULL,'ann','maintenance',NULL,NULL,NULL,0,NULL);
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
INSERT INTO "policy" VALUES(7880047832668983803,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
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
INSERT INTO "redrive" VALUES(1,'rdr_7k3b7fv768b5fb7ed480vp6365','done',1799408723405559,1799415923405559,'ann','fixed','{"tenant": "finished", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 2, "left_out": 0, "again": 2, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["finished"], "oldest_at": "2027-01-08T11:45:22.855810Z", "newest_at": "2027-01-08T11:45:22.860085Z", "sample": ["dlv_3raj7zdjs0ez5h2nsh0kefqam5", "dlv_4fcnece7e13jgrpnyk3n33hc8v"], "digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "selected": 2, "in_doubt": 0, "died": [["", "handler bill", 1799408722860085, {"bill": []}]]}','69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761',2,3,20,5,'100/s',10000000,1,'bob',1799408723615184,'checked','69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761',1799408723690345,'ann','100/s',10000000,1799408723760950000,6,2,0,2,0,0,0,0,NULL,NULL,NULL,1799408723805538);
INSERT INTO "redrive" VALUES(2,'rdr_4rgvfdyet7y3p67vftarbafbvw','rejected',1799408724092748,1799415924092748,'ann','fixed','{"tenant": "other", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["other"], "oldest_at": "2027-01-08T11:45:22.853902Z", "newest_at": "2027-01-08T11:45:22.853902Z", "sample": ["dlv_10f8cz8ecahe81vdh5jdmb0tke"], "digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "selected": 1, "in_doubt": 0, "died": [["", "handler bill", 1799408722853902, {"bill": []}]]}','36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,NULL,NULL,'10/s',100000000,0,0,0,0,0,0,0,0,0,1799408724226566,'ann','early',1799408724226566);
INSERT INTO "redrive" VALUES(3,'rdr_65m77yp5kc423pp54fqcf9rr8q','ended',1799408724320421,1799415924320421,'ann','fixed','{"tenant": "other", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["other"], "oldest_at": "2027-01-08T11:45:22.853902Z", "newest_at": "2027-01-08T11:45:22.853902Z", "sample": ["dlv_10f8cz8ecahe81vdh5jdmb0tke"], "digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "selected": 1, "in_doubt": 0, "died": [["", "handler bill", 1799408722853902, {"bill": []}]]}','36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1799408724400107,'ann','5/s',200000000,0,0,0,0,0,0,0,0,0,1799408724671528,'ann','enough',1799408724671528);
INSERT INTO "redrive" VALUES(4,'rdr_6fejam66c9k4z0f184qpw0wzk8','releasing',1799408727927471,1799415927927471,'ann','fixed','{"tenant": "running", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 4, "left_out": 0, "again": 4, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["running"], "oldest_at": "2027-01-08T11:45:22.851269Z", "newest_at": "2027-01-08T11:45:22.866488Z", "sample": ["dlv_7fdr9tb4nvaytjj5981rprdjwj", "dlv_50ev6szvew595s8n041m22snht"], "digest": "efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "selected": 4, "in_doubt": 0, "died": [["", "handler bill", 1799408722866488, {"bill": []}]]}','efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9',4,3,2,5,'100/s',10000000,0,NULL,NULL,NULL,NULL,1799408728040635,'ann','100/s',10000000,1799408728506754000,5,2,0,1,0,0,0,0,NULL,NULL,NULL,NULL);
CREATE TABLE redrive_hold_change (
	tenant TEXT NOT NULL, 
	changes BIGINT NOT NULL
);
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
INSERT INTO "redrive_item" VALUES(1,4,1,0,'delivered',NULL,1799408723805538,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(1,6,2,0,'delivered',NULL,1799408723805538,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(2,3,7,0,'to_go',NULL,NULL,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(3,3,7,0,'to_go',NULL,NULL,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(4,2,3,0,'delivered',NULL,1799408728671139,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(4,5,4,0,'under_way',NULL,1799408728486754,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(4,7,5,0,'to_go',NULL,NULL,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(4,8,6,0,'to_go',NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO "redrive_partition" VALUES('dlv_4egmcjnhtqc8a6jetq2twns7xh','notes:2021-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1609459200000000}',1,NULL,1,1,0,0,0,'53ebdfb2bf40a75b694d1984e2b6da0b68d3cc8201725e873e9d466bd204a361','done',NULL,1799408726417120,1799408726441550,NULL,24445,'4cfee14d2288',0);
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,2,0,0,0,'f65c99bcc6ac7aaae4d922a7ab503c6ecdcf2e96385f00b8d9c380a11938ad28','done',NULL,1799408728570571,1799408728630672,NULL,44139,'4cfee14d2288',0);
INSERT INTO "redrive_partition" VALUES('dlv_4strh4trs2m50g1weq4w318h6y','notes:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null, "as_of": 1767225600000000}',0,NULL,0,0,0,0,0,'',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "redrive_partition" VALUES('dlv_13at0nj0kgrs0g0n2k9xma4q6j','uploads:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,'["2022-01-01 00:00:00.000000", 2]',1,2,0,0,0,'2f37f933f259ef3c0ae4d9afca6cfb2bd7cad587038d598b6eda7eb7e323fbfd',NULL,NULL,1799408729026778,NULL,NULL,21216,'3ff70d1c886f',NULL);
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
INSERT INTO "redrive_receipt" VALUES('notes:2021-01-01T00:00Z',1,1,1799408726417120,'4cfee14d2288',0,1593907200000000,1,0,'e017974df97177b335b212ecbaa0cf292f25862c2ed0ca87e43947e1628504ec','53ebdfb2bf40a75b694d1984e2b6da0b68d3cc8201725e873e9d466bd204a361');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1799408728570571,'4cfee14d2288',0,1751673600000000,2,0,'a98c8be428bae9ed6bf69a41b882415762535e4a0955e90d25bb6ea4201ffa7b','f65c99bcc6ac7aaae4d922a7ab503c6ecdcf2e96385f00b8d9c380a11938ad28');
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',1,1,1799408729026778,'3ff70d1c886f',NULL,1751673600000000,2,0,'a5b21e9b81016575161732d5f9d43fb722b962be76a0b5a498a0b357b2f3ca0e','2f37f933f259ef3c0ae4d9afca6cfb2bd7cad587038d598b6eda7eb7e323fbfd');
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
INSERT INTO "redrive_sweep" VALUES('notes:2021-01-01T00:00Z','notes','4cfee14d2288','note id tenant_id created_at - holds table=legal_hold object=note_id tenant=tenant_id released=released_at',1609459200000000,1593907200000000,1593907200000000,'cf334de0830de8b7cbd835fb67a2ec36',1799408725961047,'["globex", null]',1,1,1799408726260248,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','4cfee14d2288','note id tenant_id created_at - holds table=legal_hold object=note_id tenant=tenant_id released=released_at',1767225600000000,1751673600000000,1751673600000000,'145d5892acadedca78ddaf1c250de802',1799408728298082,'["globex", null]',2,2,1799408728323731,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('uploads:2026-01-01T00:00Z','uploads','3ff70d1c886f','upload id tenant_id created_at - function',1767225600000000,1751673600000000,1751673600000000,'db3972b90957305dcd49ac8449d5834e',1799408728817936,'["acme", null]',1,1,1799408728845087,NULL,NULL,NULL);
CREATE TABLE rejection (
  code  TEXT    NOT NULL PRIMARY KEY,      -- the error's code
  count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "rejection" VALUES('repeat_duplicate',1);
CREATE TABLE repeat (
  seq      INTEGER NOT NULL,
  number   INTEGER NOT NULL,
  at       INTEGER NOT NULL,
  decided  TEXT    NOT NULL CHECK (decided IN ('duplicate', 'conflict')),
  path     TEXT    NOT NULL,
  producer TEXT    NOT NULL,
  PRIMARY KEY (seq, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "repeat" VALUES(10,1,1799408726256424,'duplicate','engine','cli:ann');
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO "repeat_count" VALUES(10,1,0);
CREATE TABLE retention (
  one          INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  ran_at       INTEGER NOT NULL DEFAULT 0,  -- when a worker last began by itself
  event_after  INTEGER NOT NULL DEFAULT 0,  -- events up to here went to somebody, or have lost their payload
  purged       INTEGER NOT NULL DEFAULT 0,  -- deliveries taken so far
  forgotten_at INTEGER NOT NULL DEFAULT 0   -- the latest purged_at of a tombstone that is gone too
) STRICT;
INSERT INTO "retention" VALUES(1,0,0,0,0);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1799408722550828);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1799408722550828);
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'finished',2,328091,164673);
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'other',1,152234,152234);
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'running',4,639598,166502);
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'typo',1,141747,141747);
INSERT INTO "tenant_minute" VALUES(1799408700000000,2,'finished',2,99809,51543);
INSERT INTO "tenant_minute" VALUES(1799408700000000,3,'acme',1,410162,410162);
INSERT INTO "tenant_minute" VALUES(1799408700000000,3,'default',2,95895052937017,63715526466449);
INSERT INTO "tenant_minute" VALUES(1799408700000000,3,'typo',1,1383811,1383811);
INSERT INTO "tenant_minute" VALUES(1799408700000000,4,'acme',1,222363,222363);
INSERT INTO "tenant_minute" VALUES(1799408700000000,4,'running',2,321850,162766);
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
INSERT INTO "transition" VALUES(1,7,1799408724834319,'discarded',0,1,NULL,'ann','obsolete',NULL);
INSERT INTO "transition" VALUES(2,8,1799408725074132,'corrected',0,1,'dlv_31mfj1csqvczf9avtcn5fnvygk','ann','typo',NULL);
CREATE TABLE upload (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL);
INSERT INTO "upload" VALUES(3,'acme','2022-01-01 00:00:00.000000');
INSERT INTO "upload" VALUES(4,'acme','2022-01-01 00:00:00.000000');
INSERT INTO "upload" VALUES(5,'acme','2022-01-01 00:00:00.000000');
INSERT INTO "upload" VALUES(6,'acme','2022-01-01 00:00:00.000000');
INSERT INTO "upload" VALUES(7,'acme','2022-01-01 00:00:00.000000');
INSERT INTO "upload" VALUES(8,'acme','2999-01-01 00:00:00.000000');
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
INSERT INTO "work_counter" VALUES('attempts','bill','','delivered ok',2,2,1799408723801030);
INSERT INTO "work_counter" VALUES('attempts','bill','','delivered ok',3,1,1799408726477327);
INSERT INTO "work_counter" VALUES('attempts','bill','','delivered ok',4,1,1799408728662467);
INSERT INTO "work_counter" VALUES('attempts','bill','','permanent rejected',1,8,1799408722874077);
INSERT INTO "work_counter" VALUES('attempts','bill','','retryable retry_requested',4,1,1799408728662467);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',3,1,1799408726477327);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',4,1,1799408728662467);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',3,2,1799408726477327);
INSERT INTO "work_counter" VALUES('completion','bill','','1',2,2,1799408723801030);
INSERT INTO "work_counter" VALUES('completion','bill','','1',4,1,1799408728662467);
INSERT INTO "work_counter" VALUES('completion','bill','','5',3,1,1799408726477327);
INSERT INTO "work_counter" VALUES('completion','bill','','sum',2,100727,1799408723801030);
INSERT INTO "work_counter" VALUES('completion','bill','','sum',3,1384115,1799408726477327);
INSERT INTO "work_counter" VALUES('completion','bill','','sum',4,159710,1799408728662467);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',3,1,1799408726477327);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',4,1,1799408728662467);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',3,472699,1799408726477327);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',4,322074,1799408728662467);
INSERT INTO "work_counter" VALUES('completion','report','','1',3,2,1799408726477327);
INSERT INTO "work_counter" VALUES('completion','report','','sum',3,5087,1799408726477327);
INSERT INTO "work_counter" VALUES('deaths','','','',0,8,1799408722866488);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',1,8,1799408722874077);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',2,2,1799408723801030);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',3,1,1799408726477327);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',4,2,1799408728662467);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',1,3083,1799408722874077);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',2,918,1799408723801030);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',3,304,1799408726477327);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',4,1390,1799408728662467);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.1',3,1,1799408726477327);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.1',4,1,1799408728662467);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',3,62537,1799408726477327);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',4,99711,1799408728662467);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',3,2,1799408726477327);
INSERT INTO "work_counter" VALUES('duration','report','','sum',3,183,1799408726477327);
INSERT INTO "work_counter" VALUES('receiver_duplicates','bill','','',1,0,1799408722874077);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',3,0,1799408726477327);
INSERT INTO "work_counter" VALUES('receiver_duplicates','report','','',3,0,1799408726477327);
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
, slots INTEGER NOT NULL DEFAULT 0, app_version TEXT) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_8dc6dd307c2a1c6a','shop-host',32618,'0.6.0.dev0','[["bill", 1], ["cleanup", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408722839544,1799408722875065,1799408722875065,1,NULL);
INSERT INTO "worker" VALUES(2,'wrk_2fd57179bf00c2f0','shop-host',32675,'0.6.0.dev0','[["bill", 1], ["cleanup", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408723787216,1799408723802716,1799408723802716,1,NULL);
INSERT INTO "worker" VALUES(3,'wrk_93c4064d08e07166','shop-host',375,'0.6.0.dev0','[["bill", 1], ["cleanup", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408726389335,1799408726479306,1799408726479306,1,NULL);
INSERT INTO "worker" VALUES(4,'wrk_966ccac7cfc0090e','shop-host',469,'0.6.0.dev0','[["bill", 1], ["cleanup", 1], ["hourly", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408728540195,1799408728664722,1799408728664722,1,NULL);
INSERT INTO "worker" VALUES(5,'wrk_6dd0363e2f0362f9','shop-host',494,'0.6.0.dev0','[["bill", 1], ["cleanup", 1], ["hourly", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408729000905,1799408729000905,NULL,1,NULL);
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
INSERT INTO "worker_minute" VALUES(1799408700000000,1,10,2,0,8,3083);
INSERT INTO "worker_minute" VALUES(1799408700000000,2,4,2,0,2,918);
INSERT INTO "worker_minute" VALUES(1799408700000000,3,7,3,0,4,63024);
INSERT INTO "worker_minute" VALUES(1799408700000000,4,5,2,0,3,101101);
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
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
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
CREATE TRIGGER audit_no_update BEFORE UPDATE ON audit
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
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
CREATE TRIGGER pause_no_delete BEFORE DELETE ON pause
BEGIN SELECT RAISE(ABORT, 'redrive: pause is append-only'); END;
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
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0 AND NEW.deadline_at > OLD.deadline_at))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at))
BEGIN
  SELECT RAISE(ABORT, 'redrive: illegal change of a delivery');
END;
CREATE INDEX audit_by_target ON audit (target, audit);
CREATE INDEX redrive_live ON redrive (redrive) WHERE state = 'releasing' OR released > delivered + failed;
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
CREATE TRIGGER redrive_item_frozen BEFORE INSERT ON redrive_item
WHEN (SELECT state FROM redrive WHERE redrive = NEW.redrive) IS NOT 'freezing'
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
BEGIN SELECT RAISE(ABORT, 'redrive: an item is kept'); END;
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
CREATE INDEX note_age ON note (tenant_id, created_at, id);
CREATE INDEX upload_age ON upload (tenant_id, created_at, id);
CREATE INDEX legal_hold_note ON legal_hold (note_id);
CREATE INDEX legal_hold_tenant ON legal_hold (tenant_id);
CREATE INDEX redrive_hold_change_tenant ON redrive_hold_change (tenant, changes);
CREATE TRIGGER "redrive_hold_placed_legal_hold_tenant_id" AFTER INSERT ON "legal_hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant_id", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_legal_hold_tenant_id" AFTER UPDATE ON "legal_hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant_id", '')), 1); END;
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 17;
