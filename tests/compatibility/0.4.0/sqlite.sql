BEGIN TRANSACTION;
CREATE TABLE api_token (name TEXT, secret TEXT);
INSERT INTO "api_token" VALUES('admin','redrive_jhwNNebRLupJWkaCc9STmSXB3CBebktzmNdEkFl-pvo');
INSERT INTO "api_token" VALUES('revoked','redrive_w_BFbEhMm0ZcC6anb3wo7PXnabAkL0nFifI0CgEcvGg');
INSERT INTO "api_token" VALUES('scoped','redrive_6mBrZdksMWCxYBMGTBeU3WZ5VCOAfzzuS7h3Q2Ek_hU');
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
  excerpt     TEXT,
  PRIMARY KEY (seq, fence)
) STRICT, WITHOUT ROWID;
INSERT INTO "attempt" VALUES(1,1,0,1,1,1799408700369799,1799408700371502,209,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(1,2,1,1,2,1799408701242870,1799408701246161,775,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,1,1799408700373100,1799408700374698,199,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(2,2,1,1,2,1799408701248570,1799408701250504,273,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,1,1799408700365961,1799408700367657,341,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(3,2,1,1,4,1799408706721505,1799408706724623,831,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,1,1799408700371502,1799408700373100,206,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(4,2,1,1,4,1799408706725671,1799408706728347,656,'retryable','retry_requested',NULL,600000000,1799409307055921,0,0,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,1,1799408700374698,1799408700376284,202,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,1,1799408700376284,1799408700377853,230,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,1,1799408700367657,1799408700369799,255,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,1,1799408700359375,1799408700362974,871,'permanent','rejected',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,3,1799408704990356,1799408704993100,893,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(10,1,0,1,3,1799408704881217,1799408704986531,98700,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,3,1799408705018502,1799408705022260,604,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,3,1799408705031833,1799408705035986,1621,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,4,1799408706605379,1799408706719009,108911,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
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
INSERT INTO "audit" VALUES(1,1799408700224674,'library','token.created','token admin',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-08T11:45:00.224674Z"}',X'E24C3159976DFBB23CE13DE0F9CF163362B703F93D2A08ECC870110C9C98B996',NULL,NULL);
INSERT INTO "audit" VALUES(2,1799408700227379,'library','token.created','token revoked',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-08T11:45:00.227379Z"}',X'8AFA7306D9CBC74ED3F9461AC0D0B22B6D22CE34BF048899176E3F31F9C4D20D',NULL,NULL);
INSERT INTO "audit" VALUES(3,1799408700228835,'library','token.created','token scoped',NULL,NULL,'{"role": "operator", "tenants": ["finished"], "event_types": null, "expires_at": "2027-04-08T11:45:00.228835Z"}',X'3B22BB4BC8780D512E452AAA17F349ACAB0EBBF0DA6E60A6C93AFD6D8BCDC1D0',NULL,NULL);
INSERT INTO "audit" VALUES(4,1799408700229921,'library','token.revoked','token revoked',NULL,NULL,NULL,X'E9F4E9C39A7585035216979D23644940D3D417131D370A8BF4425583550651C8',NULL,NULL);
INSERT INTO "audit" VALUES(5,1799408700463503,'ann','token.created','token dashboard',NULL,NULL,'{"role": "viewer", "tenants": ["acme"], "event_types": ["order.*"], "expires_at": "2027-02-07T11:45:00.463503Z"}',X'5001E94F186A2B4961DDD09EF6E8155E9565B2DB9BE15CE89F9A5D74034F4C2A','admin','cli');
INSERT INTO "audit" VALUES(6,1799408700523682,'ann','token.revoked','token dashboard','unused',NULL,NULL,X'94AF9BE18A5F157496D178A1083BC5C33E9F9D5D935E91D078FB6BC455D5D4AC','admin','cli');
INSERT INTO "audit" VALUES(7,1799408700778435,'ann','recovery.rules','recovery.rules','policy','{"approve_over": 1000}','{"approve_over": 1}',X'F097B75B5F0CA95F6ABAB5F99E297D623B836AA9D6EADD30A7B22EBB0CE65891','admin','cli');
INSERT INTO "audit" VALUES(8,1799408700872001,'ann','redrive.plan','rdr_2eph8nw4d51mze702z0gw11qtf','fixed',NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "selected": 2, "rate": "100/s", "canary": 20}',X'018BFEFE16C8F062BB4588CD6F315505E90D02EF76CE8A3FC7CAA2AF718CBB1F','admin','cli');
INSERT INTO "audit" VALUES(9,1799408701066087,'bob','redrive.approve','rdr_2eph8nw4d51mze702z0gw11qtf','checked',NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "selected": 2, "rate": "100/s", "expires_at": "2027-01-08T13:45:00.868694Z"}',X'155D5C375F02CBD8855DC5A3F7BBFF3870B55E5A824A4791CA7CC237BBF0C4B3','admin','cli');
INSERT INTO "audit" VALUES(10,1799408701145956,'ann','redrive.start','rdr_2eph8nw4d51mze702z0gw11qtf','fixed',NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "rate": "100/s"}',X'792A09524087275D2F89812D772499582176D965A4194CDCC5C735D2C4B6F878','admin','cli');
INSERT INTO "audit" VALUES(11,1799408701261813,'redrive','redrive.done','rdr_2eph8nw4d51mze702z0gw11qtf',NULL,NULL,'{"digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "selected": 2, "skipped": 0, "delivered": 2, "failed": 0}',X'5555397D82F73877E23A141421A596AC7A8B74060A28970C644842886AE5CDDA',NULL,NULL);
INSERT INTO "audit" VALUES(12,1799408701473186,'ann','recovery.rules','recovery.rules','policy','{"approve_over": 1}','{"approve_over": 100}',X'F12836D4AA6770CC21B2EB2151235F7D8E732598068205E32EDD6E2AC736AC5E','admin','cli');
INSERT INTO "audit" VALUES(13,1799408701563782,'ann','redrive.plan','rdr_4h51cxr3sew1qbt30fpjhcndwk','fixed',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "selected": 1, "rate": "10/s", "canary": 20}',X'BBBA233408DF27FE7ECC83876563C07EEBBC6880FB7513988C151F2E210D2144','admin','cli');
INSERT INTO "audit" VALUES(14,1799408701720009,'ann','redrive.reject','rdr_4h51cxr3sew1qbt30fpjhcndwk','early',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091"}',X'7D7EEB9F91A18F2ED197722247A35260760468642D7BCB54C21DA63BB5BB9230','admin','cli');
INSERT INTO "audit" VALUES(15,1799408701811028,'ann','redrive.plan','rdr_7yj521w6whv43qgfjw4qhayatg','fixed',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "selected": 1, "rate": "10/s", "canary": 20}',X'37E779CE90132602E49320AA8DB2011E9E898C2BE4E7F5F8426E1B465125C659','admin','cli');
INSERT INTO "audit" VALUES(16,1799408701889722,'ann','redrive.start','rdr_7yj521w6whv43qgfjw4qhayatg','fixed',NULL,'{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "rate": "10/s"}',X'6B3A430A8F810D4CAD39CC310C1BDD2566577BE0F2137066BA88689BA13568C9','admin','cli');
INSERT INTO "audit" VALUES(17,1799408702017278,'ann','redrive.halt','rdr_7yj521w6whv43qgfjw4qhayatg','check','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "releasing", "rate": "10/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "halted", "rate": "10/s"}',X'1EA90DC7D6094810E4D3C48B4761AD37B7737D870061420D2CCB989F7C06092F','admin','cli');
INSERT INTO "audit" VALUES(18,1799408702205233,'ann','redrive.resume','rdr_7yj521w6whv43qgfjw4qhayatg','checked','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "halted", "rate": "10/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "releasing", "rate": "10/s"}',X'4F8813BCE0A7C65F5FFC167368B93DB0D31ABC7A47BAE75577A23D867C8B124A','admin','cli');
INSERT INTO "audit" VALUES(19,1799408702312870,'ann','redrive.rate','rdr_7yj521w6whv43qgfjw4qhayatg','slower','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "rate": "10/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "rate": "5/s"}',X'D7BAFB0AB67E16EEFB9E128ADE463548798B6A547E911F34E13C204293267938','admin','cli');
INSERT INTO "audit" VALUES(20,1799408702424323,'ann','redrive.end','rdr_7yj521w6whv43qgfjw4qhayatg','enough','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "releasing", "rate": "5/s"}','{"digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "state": "ended", "rate": "5/s"}',X'3063AFB45D6BC85C58040DB01B6F5979C2D195639992363D51B369F789677CFA','admin','cli');
INSERT INTO "audit" VALUES(21,1799408702671839,'ann','dead.discarded','dead letters','obsolete',NULL,'{"dead_letters": 1, "asked": {"tenant": "other", "state": "open", "generations": 3}}',X'6C1A0C10EE64B34D08F55680D0B247573E52165DA401F50DB248E8086F115372','admin','cli');
INSERT INTO "audit" VALUES(22,1799408703126393,'ann','dead.corrected','dlv_50jabkm458djbw09ceqak9g5ve','typo',NULL,'{"delivery": "dlv_31mfj1csqvczf9avtcn5fnvygk"}',X'BC5D9DFF358C5388E25772DA8C8686E1A68343F661EAE7E81380DD713A94DAE1','admin','cli');
INSERT INTO "audit" VALUES(23,1799408703309292,'ann','schedule.triggered','schedule report','missed',NULL,'{"first": "2025-01-01T01:00Z", "last": "2025-01-01T01:00Z", "runs": 1}',X'BE2236C371DCCA95C696773D2320A039FF14A26DF300C5FDD442727DF803A987','admin','cli');
INSERT INTO "audit" VALUES(24,1799408703383920,'ann','schedule.triggered','schedule report',NULL,NULL,'{"first": "2026-01-01T01:00Z", "last": "2026-01-01T01:00Z", "runs": 1}',X'4DC5CCD45641975B504D16BD939FD7C897E3FAB27F4B232D135ECFD0368D841D','admin','cli');
INSERT INTO "audit" VALUES(25,1799408704214207,'ann','sweep.run','sweep notes:2021-01-01T00:00Z',NULL,NULL,NULL,X'1B2AEF057DD0721DB1515EFCE5FE4988D12FDF95877EFF7ED237C66BDAE5D14E','admin','cli');
INSERT INTO "audit" VALUES(26,1799408704481045,'ann','sweep.cancelled','sweep notes:2021-01-01T00:00Z','check',NULL,NULL,X'1DE824347BAD9A29040406A1DAE79D0CBC1171119F82F13D71843C3A24A9791E','admin','cli');
INSERT INTO "audit" VALUES(27,1799408704653505,'ann','sweep.resumed','sweep notes:2021-01-01T00:00Z',NULL,NULL,NULL,X'634DF63A434F2E2DFBC94D43A924820AD12B600E01A8ECC1E40855A867EC023B','admin','cli');
INSERT INTO "audit" VALUES(28,1799408705485665,'ann','schedule.paused','schedule report','audit',NULL,NULL,X'10BE95809AA61E1C4D4F4C6BF254FD7A236C0560935B84BD88F01C4C9B4F6E81','admin','cli');
INSERT INTO "audit" VALUES(29,1799408705544739,'ann','schedule.resumed','schedule report',NULL,NULL,NULL,X'6967A497570FFB25BFE6A7223D017126FDA8BEEADD2552526C79CC716F573D8F','admin','cli');
INSERT INTO "audit" VALUES(30,1799408706107710,'ann','redrive.plan','rdr_02k150mgcyv0csq4hg61m40jk7','fixed',NULL,'{"digest": "efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9", "selected": 4, "rate": "100/s", "canary": 2}',X'C7E465F9D82B6DA4966AD03EBAB8FD7F19328D4F165CD37DEA8F3576A0081F1A','admin','cli');
INSERT INTO "audit" VALUES(31,1799408706171455,'ann','redrive.start','rdr_02k150mgcyv0csq4hg61m40jk7','fixed',NULL,'{"digest": "efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9", "rate": "100/s"}',X'9804A97E2EC7AC31972B944D56DFBA269F7DE9C8FAE8591925FF120BB11A7DFE','admin','cli');
INSERT INTO "audit" VALUES(32,1799408706337982,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'83E0289F55E030B8479AA54670EC3F3FB44A8883387CA46C1B42255390CF2316','admin','cli');
INSERT INTO "audit" VALUES(33,1799408706507026,'ann','gate.paused','tenant globex','maintenance',NULL,'{"age": "run", "pause": 1, "until": null}',X'584DDC6EDC3F4154777CC378407C3E66FC106AA36F74B968F08C6EEDDCB1F19C','admin','cli');
INSERT INTO "audit" VALUES(34,1799408706879790,'ann','sweep.run','sweep uploads:2026-01-01T00:00Z',NULL,NULL,NULL,X'14BF009EB3D614848EF417FA69A7AA15C09A949C4CDCF8E14D72EB10C3144A3C','admin','cli');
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
INSERT INTO "clock" VALUES(1,1799408707107308);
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
INSERT INTO "dead_letter" VALUES(1,8,0,'discarded','bill','typo',NULL,'','permanent','rejected',1,1799408700359375,1799408700362974,0,7880047832668983803,1799408700362974);
INSERT INTO "dead_letter" VALUES(2,3,0,'redriven','bill','running',NULL,'','permanent','rejected',1,1799408700365961,1799408700367657,0,7880047832668983803,1799408700367657);
INSERT INTO "dead_letter" VALUES(3,7,0,'discarded','bill','other',NULL,'','permanent','rejected',1,1799408700367657,1799408700369799,0,7880047832668983803,1799408700369799);
INSERT INTO "dead_letter" VALUES(4,1,0,'redriven','bill','finished',NULL,'','permanent','rejected',1,1799408700369799,1799408700371502,0,7880047832668983803,1799408700371502);
INSERT INTO "dead_letter" VALUES(5,4,0,'redriven','bill','running',NULL,'','permanent','rejected',1,1799408700371502,1799408700373100,0,7880047832668983803,1799408700373100);
INSERT INTO "dead_letter" VALUES(6,2,0,'redriven','bill','finished',NULL,'','permanent','rejected',1,1799408700373100,1799408700374698,0,7880047832668983803,1799408700374698);
INSERT INTO "dead_letter" VALUES(7,5,0,'open','bill','running',NULL,'','permanent','rejected',1,1799408700374698,1799408700376284,0,7880047832668983803,1799408700376284);
INSERT INTO "dead_letter" VALUES(8,6,0,'open','bill','running',NULL,'','permanent','rejected',1,1799408700376284,1799408700377853,0,7880047832668983803,1799408700377853);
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
  first_hold       INTEGER NOT NULL DEFAULT 0,
  CHECK ((event_seq IS NULL) <> (payload IS NULL))
) STRICT;
INSERT INTO "delivery" VALUES(1,X'8F655CC71DC11CA18B57D31D4638B11B','bill','finished',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581500213607,1799408700213607,1799408700213607,0);
INSERT INTO "delivery" VALUES(2,X'78548FF6CB2077CB11573104DCFBAA85','bill','finished',NULL,'','1',NULL,X'31','application/json',1,7880047832668983803,24,1799581500217115,1799408700217115,1799408700217115,0);
INSERT INTO "delivery" VALUES(3,X'A076CD9FEDDC2A4B9454040D042CD63A','bill','running',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581500218519,1799408700218519,1799408700218519,0);
INSERT INTO "delivery" VALUES(4,X'4A6D9465379FE8D263AD2E8E6EF3F004','bill','running',NULL,'','1',NULL,X'31','application/json',1,7880047832668983803,24,1799581500219390,1799408700219390,1799408700219390,0);
INSERT INTO "delivery" VALUES(5,X'968209F0F56EDAE65157A246B64E9FA4','bill','running',NULL,'','2',NULL,X'32','application/json',1,7880047832668983803,24,1799581500220245,1799408700220245,1799408700220245,0);
INSERT INTO "delivery" VALUES(6,X'EF6E13A592BB57B52915280E2D86CB92','bill','running',NULL,'','3',NULL,X'33','application/json',1,7880047832668983803,24,1799581500221041,1799408700221041,1799408700221041,0);
INSERT INTO "delivery" VALUES(7,X'207A19F4398A8B901DB6259368B06A6E','bill','other',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581500221817,1799408700221817,1799408700221817,0);
INSERT INTO "delivery" VALUES(8,X'A092973A10A86C97C0258EBAA698176E','bill','typo',NULL,'','0',NULL,X'30','application/json',1,7880047832668983803,24,1799581500222644,1799408700222644,1799408700222644,0);
INSERT INTO "delivery" VALUES(9,X'61A3E41666FB67DE956F4CA95F5DFA13','bill','typo',NULL,'','redrive/corrected/dlv_50jabkm458djbw09ceqak9g5ve',NULL,X'37','application/json',1,7880047832668983803,24,1799581503126393,1799408703126393,1799408703126393,0);
INSERT INTO "delivery" VALUES(10,X'8E85192AC7576214693B5716B95C9FB1','cleanup','acme',NULL,'notes','notes:2021-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032312D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944704280712,1799408704280712,1799408704280712,0);
INSERT INTO "delivery" VALUES(11,X'8299446AEC8D697426879A2F15DFB967','report','default',NULL,'','report:2025-01-01T01:00Z',NULL,X'7B22647565223A22323032352D30312D30315430313A30305A227D','application/json',1,7880047832668983803,24,1799581505004549,1799408705004549,1735693200000000,0);
INSERT INTO "delivery" VALUES(12,X'1B6C46C758A05D293064BC4E9969EE71','report','default',NULL,'','report:2026-01-01T01:00Z',NULL,X'7B22647565223A22323032362D30312D30315430313A30305A227D','application/json',1,7880047832668983803,24,1799581505026884,1799408705026884,1767229200000000,0);
INSERT INTO "delivery" VALUES(13,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944706380075,1799408706380075,1799408706380075,0);
INSERT INTO "delivery" VALUES(14,X'99D6224D6322A14100F1D727061444DE','cleanup','globex',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944706380075,1799408706380075,1799408706380075,0);
INSERT INTO "delivery" VALUES(15,X'235681590270C6410054534F68A25CD2','cleanup','acme',NULL,'uploads','uploads:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830944706921178,1799408706921178,1799408706921178,0);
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
INSERT INTO "delivery_state" VALUES(1,8507296700435535187,988810272183924914,2,2,2,0,1,1,3,1799581501197875,1799408701197875,2,NULL,NULL,NULL,0,0,0,0,'ok',5887028220617003750,0);
INSERT INTO "delivery_state" VALUES(2,8507296700435535187,988810272183924914,2,2,2,0,1,1,3,1799581501197875,1799408701197875,2,NULL,NULL,NULL,0,0,0,0,'ok',5887028220617003750,0);
INSERT INTO "delivery_state" VALUES(3,8507296700435535187,8354392171476099872,2,2,2,0,1,1,3,1799581506555504,1799408706555504,2,NULL,NULL,NULL,0,0,0,0,'ok',4281383541316770501,0);
INSERT INTO "delivery_state" VALUES(4,8507296700435535187,8354392171476099872,1,2,0,0,1,1,3,1799581506555504,1799409307055921,2,NULL,NULL,NULL,0,0,0,0,'retry_requested',4281383541316770501,1);
INSERT INTO "delivery_state" VALUES(5,8507296700435535187,8354392171476099872,0,2,4,0,0,1,24,1799581500220245,1799408700220245,1,NULL,NULL,NULL,0,0,0,0,'rejected',4281383541316770501,0);
INSERT INTO "delivery_state" VALUES(6,8507296700435535187,8354392171476099872,0,2,4,0,0,1,24,1799581500221041,1799408700221041,1,NULL,NULL,NULL,0,0,0,0,'rejected',4281383541316770501,0);
INSERT INTO "delivery_state" VALUES(7,8507296700435535187,2149022408629270601,0,2,4,0,0,1,24,1799581500221817,1799408700221817,1,NULL,NULL,NULL,0,0,0,0,'rejected',5472116634295329541,0);
INSERT INTO "delivery_state" VALUES(8,8507296700435535187,8440756322467912966,0,2,4,0,0,1,24,1799581500222644,1799408700222644,1,NULL,NULL,NULL,0,0,0,0,'rejected',634112909985949708,0);
INSERT INTO "delivery_state" VALUES(9,8507296700435535187,8440756322467912966,0,2,2,0,0,1,24,1799581503126393,1799408703126393,1,NULL,NULL,NULL,0,0,0,0,'ok',634112909985949708,0);
INSERT INTO "delivery_state" VALUES(10,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830944704280712,1799408704280712,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(11,2849015702565580360,3043496451091571730,0,2,2,0,0,1,24,1799581505004549,1735693200000000,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(12,2849015702565580360,3043496451091571730,0,2,2,0,0,1,24,1799581505026884,1767229200000000,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(13,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830944706380075,1799408706380075,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(14,4226838477263479677,3078560803311976690,0,2,0,0,0,0,24,1830944706380075,1799408706380075,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0);
INSERT INTO "delivery_state" VALUES(15,4226838477263479677,2001570675947621763,0,2,1,0,0,1,24,1830944706921178,1799408706921178,1,5,1799408737107308,1799408707107308,0,0,0,0,NULL,7319285871356808177,0);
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
INSERT INTO "generation" VALUES(1,1,X'D018FF9A40CF79AC50BE784E910D7642',0,3,1799581501197875,7880047832668983803,1,1799408701197875);
INSERT INTO "generation" VALUES(2,1,X'743638D968297579C939A059D11BF8B8',0,3,1799581501197875,7880047832668983803,1,1799408701197875);
INSERT INTO "generation" VALUES(3,1,X'CC412D9BD7282CB3E333C5C796576D81',0,3,1799581506555504,7880047832668983803,4,1799408706555504);
INSERT INTO "generation" VALUES(4,1,X'414FCE9DEFB70BD84D9F730237C52A3C',0,3,1799581506555504,7880047832668983803,4,1799408706555504);
CREATE TABLE identity (
  seq          INTEGER NOT NULL PRIMARY KEY,
  delivery_id  BLOB    NOT NULL UNIQUE CHECK (length(delivery_id) = 16),
  payload_hash BLOB    NOT NULL,
  first_seen   INTEGER NOT NULL
, purged_at INTEGER) STRICT;
INSERT INTO "identity" VALUES(1,X'8F655CC71DC11CA18B57D31D4638B11B',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408700213607,NULL);
INSERT INTO "identity" VALUES(2,X'78548FF6CB2077CB11573104DCFBAA85',X'C36F571CE5B2B5ACE3D27E6FE312EEFA8E82613B3E3D28DA71398B7E3DDDFE4F',1799408700217115,NULL);
INSERT INTO "identity" VALUES(3,X'A076CD9FEDDC2A4B9454040D042CD63A',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408700218519,NULL);
INSERT INTO "identity" VALUES(4,X'4A6D9465379FE8D263AD2E8E6EF3F004',X'C36F571CE5B2B5ACE3D27E6FE312EEFA8E82613B3E3D28DA71398B7E3DDDFE4F',1799408700219390,NULL);
INSERT INTO "identity" VALUES(5,X'968209F0F56EDAE65157A246B64E9FA4',X'97135DAF2E82443D8206D4153E523107A628A723D091DE2B02D831D1E4B8A24D',1799408700220245,NULL);
INSERT INTO "identity" VALUES(6,X'EF6E13A592BB57B52915280E2D86CB92',X'16405401F77E25A6ED69632549524E28E78A2129688201E379D22BCFBCCB6539',1799408700221041,NULL);
INSERT INTO "identity" VALUES(7,X'207A19F4398A8B901DB6259368B06A6E',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408700221817,NULL);
INSERT INTO "identity" VALUES(8,X'A092973A10A86C97C0258EBAA698176E',X'E03DD1F28461D66CF513C97D3E27AC9A1B3298E54A5FA1CF202590E51C01B074',1799408700222644,NULL);
INSERT INTO "identity" VALUES(9,X'61A3E41666FB67DE956F4CA95F5DFA13',X'9F58990BDA605A5E6F935365A18652E89FD6968299D2E6B5400D26096893E781',1799408703126393,NULL);
INSERT INTO "identity" VALUES(10,X'8E85192AC7576214693B5716B95C9FB1',X'21E451133297B1B7A91DB8CE5FA38E0B38C943BBEAC352975F3B18A17E6F7B7F',1799408704280712,NULL);
INSERT INTO "identity" VALUES(11,X'8299446AEC8D697426879A2F15DFB967',X'77374898109F5DA8E65CAD3C53F9AFF86835210FF35093B97AD682D061A462B7',1799408705004549,NULL);
INSERT INTO "identity" VALUES(12,X'1B6C46C758A05D293064BC4E9969EE71',X'18DF04973EE20DDA57FDEE38D6A3FC2B57BBE55169FBD71FEDB509C24DF58F93',1799408705026884,NULL);
INSERT INTO "identity" VALUES(13,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408706380075,NULL);
INSERT INTO "identity" VALUES(14,X'99D6224D6322A14100F1D727061444DE',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799408706380075,NULL);
INSERT INTO "identity" VALUES(15,X'235681590270C6410054534F68A25CD2',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1799408706921178,NULL);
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
INSERT INTO "job_occurrence" VALUES('report',1735693200000000,'run',1799408705004549,11,'ann');
INSERT INTO "job_occurrence" VALUES('report',1767229200000000,'run',1799408705026884,12,'ann');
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
INSERT INTO "job_schedule" VALUES('hourly','every 1h','hourly',4,1799408706747062,1799409600000000,NULL,NULL,NULL,NULL);
INSERT INTO "job_schedule" VALUES('report','0 2 1 1 * Europe/Berlin','report',4,1799408700381225,1830301200000000,12,NULL,NULL,NULL);
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1799408700129962,0);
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
INSERT INTO "operator_token" VALUES(1,'tok_42jncyx0mhncaqrm3hq89wn49r','token',X'138C55623D3A0096AE2799D5A43888D361743F815BBB03804A378CCCFF1FD94B','admin','admin',NULL,1799408700224674,'library',1807184700224674,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(2,'tok_6tec0mzxp64v00bw41hg2evbss','token',X'B36DA9E533292C7186505D614DCCA524AA0A0C0AFA354D2B934F05A82B86AE72','revoked','admin',NULL,1799408700227379,'library',1807184700227379,NULL,1799408700229921,'library',NULL);
INSERT INTO "operator_token" VALUES(3,'tok_7g6qe0vxnmv8rvv2f17adca0er','token',X'5BBCADB6A9910E50F376F4A0418379777004F19F8007020A28CA58AA086381E6','scoped','operator','["finished"]',1799408700228835,'library',1807184700228835,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(4,'tok_5ergktbmmhp5pn3tepv2q2s1eg','token',X'E2000A6D38D9576A3376CC9AA67CB405A1C5D4BD7712F57BFFE8C2002BA7AC64','dashboard','viewer','["acme"]',1799408700463503,'ann',1802000700463503,NULL,1799408700523682,'ann','["order.*"]');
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
INSERT INTO "pause" VALUES(1,3,'globex',0,1799408706507026,NULL,'ann','maintenance',NULL,NULL,NULL,0,NULL);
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
INSERT INTO "redrive" VALUES(1,'rdr_2eph8nw4d51mze702z0gw11qtf','done',1799408700868694,1799415900868694,'ann','fixed','{"tenant": "finished", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 2, "left_out": 0, "again": 2, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["finished"], "oldest_at": "2027-01-08T11:45:00.371502Z", "newest_at": "2027-01-08T11:45:00.374698Z", "sample": ["dlv_3raj7zdjs0ez5h2nsh0kefqam5", "dlv_4fcnece7e13jgrpnyk3n33hc8v"], "digest": "69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "selected": 2, "in_doubt": 0, "died": [["", "handler bill", 1799408700374698, {"bill": []}]]}','69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761',2,3,20,5,'100/s',10000000,1,'bob',1799408701066087,'checked','69b5c94ec5356900408aac386addb91d8bd87cc9b184b77c6122bc3d43f22761',1799408701145956,'ann','100/s',10000000,1799408701217875000,6,2,0,2,0,0,0,0,NULL,NULL,NULL,1799408701261813);
INSERT INTO "redrive" VALUES(2,'rdr_4h51cxr3sew1qbt30fpjhcndwk','rejected',1799408701559505,1799415901559505,'ann','fixed','{"tenant": "other", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["other"], "oldest_at": "2027-01-08T11:45:00.369799Z", "newest_at": "2027-01-08T11:45:00.369799Z", "sample": ["dlv_10f8cz8ecahe81vdh5jdmb0tke"], "digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "selected": 1, "in_doubt": 0, "died": [["", "handler bill", 1799408700369799, {"bill": []}]]}','36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,NULL,NULL,'10/s',100000000,0,0,0,0,0,0,0,0,0,1799408701720009,'ann','early',1799408701720009);
INSERT INTO "redrive" VALUES(3,'rdr_7yj521w6whv43qgfjw4qhayatg','ended',1799408701807388,1799415901807388,'ann','fixed','{"tenant": "other", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["other"], "oldest_at": "2027-01-08T11:45:00.369799Z", "newest_at": "2027-01-08T11:45:00.369799Z", "sample": ["dlv_10f8cz8ecahe81vdh5jdmb0tke"], "digest": "36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "selected": 1, "in_doubt": 0, "died": [["", "handler bill", 1799408700369799, {"bill": []}]]}','36acfc6a0f43abeab25c3af95354c9e8870a4a5d38e3d8b393cb6099f638c091',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1799408701889722,'ann','5/s',200000000,0,0,0,0,0,0,0,0,0,1799408702424323,'ann','enough',1799408702424323);
INSERT INTO "redrive" VALUES(4,'rdr_02k150mgcyv0csq4hg61m40jk7','releasing',1799408706104326,1799415906104326,'ann','fixed','{"tenant": "running", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 4, "left_out": 0, "again": 4, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["running"], "oldest_at": "2027-01-08T11:45:00.367657Z", "newest_at": "2027-01-08T11:45:00.377853Z", "sample": ["dlv_7fdr9tb4nvaytjj5981rprdjwj", "dlv_50ev6szvew595s8n041m22snht"], "digest": "efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9", "evidence": [], "causes": ["permanent"], "destinations": ["handler bill"], "event_types": [""], "returning": 0, "applied": [], "selected": 4, "in_doubt": 0, "died": [["", "handler bill", 1799408700377853, {"bill": []}]]}','efe3a9eb99edabd75712dab62f3c5f77172396d010c4b24a3f00545eb9f5d4d9',4,3,2,5,'100/s',10000000,0,NULL,NULL,NULL,NULL,1799408706171455,'ann','100/s',10000000,1799408706575504000,5,2,0,1,0,0,0,0,NULL,NULL,NULL,NULL);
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
  at          INTEGER,
  PRIMARY KEY (redrive, dead_letter)
) STRICT, WITHOUT ROWID;
INSERT INTO "redrive_item" VALUES(1,4,1,0,'delivered',NULL,1799408701261813);
INSERT INTO "redrive_item" VALUES(1,6,2,0,'delivered',NULL,1799408701261813);
INSERT INTO "redrive_item" VALUES(2,3,7,0,'to_go',NULL,NULL);
INSERT INTO "redrive_item" VALUES(3,3,7,0,'to_go',NULL,NULL);
INSERT INTO "redrive_item" VALUES(4,2,3,0,'delivered',NULL,1799408706770262);
INSERT INTO "redrive_item" VALUES(4,5,4,0,'under_way',NULL,1799408706555504);
INSERT INTO "redrive_item" VALUES(4,7,5,0,'to_go',NULL,NULL);
INSERT INTO "redrive_item" VALUES(4,8,6,0,'to_go',NULL,NULL);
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
INSERT INTO "redrive_partition" VALUES('dlv_4egmcjnhtqc8a6jetq2twns7xh','notes:2021-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null}',1,NULL,1,1,0,0,0,'3e27f283ec301326f2c8f5384aef056b508a51a44ddd9758a236f6c5feb9b2b7','done',NULL,1799408704917697,1799408704957860,NULL,40169,'4cfee14d2288',0);
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null}',1,NULL,1,2,0,0,0,'0ce1c87467074b134392b4e2b94c4691c47e343bc7772f70df6c49ec45bd7ad2','done',NULL,1799408706638964,1799408706705881,NULL,46206,'4cfee14d2288',0);
INSERT INTO "redrive_partition" VALUES('dlv_4strh4trs2m50g1weq4w318h6y','notes:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null}',0,NULL,0,0,0,0,0,'',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "redrive_partition" VALUES('dlv_13at0nj0kgrs0g0n2k9xma4q6j','uploads:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null}',1,'["2022-01-01 00:00:00.000000", 2]',1,2,0,0,0,'e721ee8975ac463d668e1fa3124b3324590732e9f122629c6e6423a4ad6ef06e',NULL,NULL,1799408707137916,NULL,NULL,17694,'3ff70d1c886f',NULL);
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
INSERT INTO "redrive_receipt" VALUES('notes:2021-01-01T00:00Z',1,1,1799408704917697,'4cfee14d2288',0,1593907200000000,1,0,'0590839dc2aeaeede8e12bb810dd680c88b84dcfdf69a15f739146467c591eb6','3e27f283ec301326f2c8f5384aef056b508a51a44ddd9758a236f6c5feb9b2b7');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1799408706638964,'4cfee14d2288',0,1751673600000000,2,0,'6b3a503f7002f9787341fe1eae60c0c6bd6f7664e7f79025ccd4ae1425c293ed','0ce1c87467074b134392b4e2b94c4691c47e343bc7772f70df6c49ec45bd7ad2');
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',1,1,1799408707137916,'3ff70d1c886f',NULL,1751673600000000,2,0,'1d334b9f9d9ed5a9fa6f9311b37ed99164dd4b74cb55802d666bef087020ac1c','e721ee8975ac463d668e1fa3124b3324590732e9f122629c6e6423a4ad6ef06e');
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
INSERT INTO "redrive_sweep" VALUES('notes:2021-01-01T00:00Z','notes','4cfee14d2288','note id tenant_id created_at - holds table=legal_hold object=note_id tenant=tenant_id released=released_at',1609459200000000,1593907200000000,1593907200000000,'623fd72d0212b873b65f4d751ee1e374',1799408704242102,'["globex", null]',1,1,1799408704702149,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','4cfee14d2288','note id tenant_id created_at - holds table=legal_hold object=note_id tenant=tenant_id released=released_at',1767225600000000,1751673600000000,1751673600000000,'b685250ad2d28bde2e1a10e25e2ddb11',1799408706350878,'["globex", null]',2,2,1799408706387296,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('uploads:2026-01-01T00:00Z','uploads','3ff70d1c886f','upload id tenant_id created_at - function',1767225600000000,1751673600000000,1751673600000000,'ee24ebe5e2f0e02874768daf4ce373ac',1799408706887771,'["acme", null]',1,1,1799408706929769,NULL,NULL,NULL);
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
INSERT INTO "repeat" VALUES(10,1,1799408704693568,'duplicate','engine','cli:ann');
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1799408700129962);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1799408700129962);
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
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'finished',2,312177,156192);
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'other',1,145840,145840);
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'running',4,609250,155243);
INSERT INTO "tenant_minute" VALUES(1799408700000000,1,'typo',1,136731,136731);
INSERT INTO "tenant_minute" VALUES(1799408700000000,2,'finished',2,95690,50695);
INSERT INTO "tenant_minute" VALUES(1799408700000000,3,'acme',1,600505,600505);
INSERT INTO "tenant_minute" VALUES(1799408700000000,3,'default',2,95895010050335,63715505018502);
INSERT INTO "tenant_minute" VALUES(1799408700000000,3,'typo',1,1863963,1863963);
INSERT INTO "tenant_minute" VALUES(1799408700000000,4,'acme',1,225304,225304);
INSERT INTO "tenant_minute" VALUES(1799408700000000,4,'running',2,336168,170167);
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
INSERT INTO "transition" VALUES(1,7,1799408702671839,'discarded',0,1,NULL,'ann','obsolete',NULL);
INSERT INTO "transition" VALUES(2,8,1799408703126393,'corrected',0,1,'dlv_31mfj1csqvczf9avtcn5fnvygk','ann','typo',NULL);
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
INSERT INTO "work_counter" VALUES('attempts','bill','','delivered ok',2,2,1799408701257679);
INSERT INTO "work_counter" VALUES('attempts','bill','','delivered ok',3,1,1799408705049965);
INSERT INTO "work_counter" VALUES('attempts','bill','','delivered ok',4,1,1799408706759975);
INSERT INTO "work_counter" VALUES('attempts','bill','','permanent rejected',1,8,1799408700388511);
INSERT INTO "work_counter" VALUES('attempts','bill','','retryable retry_requested',4,1,1799408706759975);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',3,1,1799408705049965);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',4,1,1799408706759975);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',3,2,1799408705049965);
INSERT INTO "work_counter" VALUES('completion','bill','','1',2,2,1799408701257679);
INSERT INTO "work_counter" VALUES('completion','bill','','1',4,1,1799408706759975);
INSERT INTO "work_counter" VALUES('completion','bill','','5',3,1,1799408705049965);
INSERT INTO "work_counter" VALUES('completion','bill','','sum',2,96738,1799408701257679);
INSERT INTO "work_counter" VALUES('completion','bill','','sum',3,1864856,1799408705049965);
INSERT INTO "work_counter" VALUES('completion','bill','','sum',4,166832,1799408706759975);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',3,1,1799408705049965);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',4,1,1799408706759975);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',3,699205,1799408705049965);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',4,334215,1799408706759975);
INSERT INTO "work_counter" VALUES('completion','report','','1',3,2,1799408705049965);
INSERT INTO "work_counter" VALUES('completion','report','','sum',3,21127,1799408705049965);
INSERT INTO "work_counter" VALUES('deaths','','','',0,8,1799408700377853);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',1,8,1799408700388511);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',2,2,1799408701257679);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',3,1,1799408705049965);
INSERT INTO "work_counter" VALUES('duration','bill','','0.05',4,2,1799408706759975);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',1,2513,1799408700388511);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',2,1048,1799408701257679);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',3,893,1799408705049965);
INSERT INTO "work_counter" VALUES('duration','bill','','sum',4,1487,1799408706759975);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.1',3,1,1799408705049965);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.25',4,1,1799408706759975);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',3,98700,1799408705049965);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',4,108911,1799408706759975);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',3,2,1799408705049965);
INSERT INTO "work_counter" VALUES('duration','report','','sum',3,2225,1799408705049965);
INSERT INTO "work_counter" VALUES('receiver_duplicates','bill','','',1,0,1799408700388511);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',3,0,1799408705049965);
INSERT INTO "work_counter" VALUES('receiver_duplicates','report','','',3,0,1799408705049965);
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
INSERT INTO "worker" VALUES(1,'wrk_c1fa3621b21cf8e7','shop-host',30399,'0.4.0','[["bill", 1], ["cleanup", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408700354725,1799408700390516,1799408700390516,1,NULL);
INSERT INTO "worker" VALUES(2,'wrk_21824ab364a6d7e8','shop-host',30432,'0.4.0','[["bill", 1], ["cleanup", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408701240862,1799408701258965,1799408701258965,1,NULL);
INSERT INTO "worker" VALUES(3,'wrk_2fcaecfdc00d0e09','shop-host',30768,'0.4.0','[["bill", 1], ["cleanup", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408704872942,1799408705055170,1799408705055170,1,NULL);
INSERT INTO "worker" VALUES(4,'wrk_a2718b9e631a3beb','shop-host',30939,'0.4.0','[["bill", 1], ["cleanup", 1], ["hourly", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408706602930,1799408706764552,1799408706764552,1,NULL);
INSERT INTO "worker" VALUES(5,'wrk_bee1f56d2c975189','shop-host',30968,'0.4.0','[["bill", 1], ["cleanup", 1], ["hourly", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799408707100017,1799408707100017,NULL,1,NULL);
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
INSERT INTO "worker_minute" VALUES(1799408700000000,1,10,2,0,8,2513);
INSERT INTO "worker_minute" VALUES(1799408700000000,2,4,2,0,2,1048);
INSERT INTO "worker_minute" VALUES(1799408700000000,3,7,3,0,4,101818);
INSERT INTO "worker_minute" VALUES(1799408700000000,4,5,2,0,3,110398);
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
CREATE INDEX note_age ON note (tenant_id, created_at, id);
CREATE INDEX upload_age ON upload (tenant_id, created_at, id);
CREATE INDEX legal_hold_note ON legal_hold (note_id);
CREATE INDEX legal_hold_tenant ON legal_hold (tenant_id);
CREATE INDEX redrive_hold_change_tenant ON redrive_hold_change (tenant, changes);
CREATE TRIGGER "redrive_hold_placed_legal_hold_tenant_id" AFTER INSERT ON "legal_hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant_id", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_legal_hold_tenant_id" AFTER UPDATE ON "legal_hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant_id", '')), 1); END;
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 12;
