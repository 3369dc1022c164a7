BEGIN TRANSACTION;
CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant VARCHAR(40), note INTEGER, released TIMESTAMP);
CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE, price FLOAT DEFAULT 0.1, "it's" TEXT DEFAULT 'é\"', image BYTEA);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at TIMESTAMP NOT NULL);
CREATE TABLE pin (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE SET NULL);
INSERT INTO "pin" VALUES(1,NULL);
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
	due_at BIGINT, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'12252661cfda4dbc690bd00c2e4ce517','notes','notes:2026-08-01T00:00Z','acme','note',NULL,2,0,0,0,2114769651000000,NULL,2114769651000000);
INSERT INTO "redrive_archive" VALUES(2,'c311762bdd169500b68843dcf4d014fd','notes','notes:2026-08-01T00:00Z','zenith','note',NULL,1,0,0,0,2114769651000000,NULL,2114769651000000);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('12252661cfda4dbc690bd00c2e4ce517',0,'{"table": "line", "columns": ["id", "note", "price", "it''s", "image"], "types": ["", "", "", "", ""], "record": [5], "link": ["note"], "row_key": null}','[[10,1,{"real":"0x1.999999999999ap-4"},"\u00e9\\\"",{"blob":"00ff"},1]]');
INSERT INTO "redrive_archive_part" VALUES('12252661cfda4dbc690bd00c2e4ce517',1,'{"table": "pin", "columns": ["id", "note"], "types": ["", ""], "record": [2], "link": ["note"], "row_key": ["id"]}','[[1,2,2]]');
INSERT INTO "redrive_archive_part" VALUES('12252661cfda4dbc690bd00c2e4ce517',2,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null}','[[1,"acme","2020-01-01"],[2,"acme","2020-01-01"]]');
INSERT INTO "redrive_archive_part" VALUES('c311762bdd169500b68843dcf4d014fd',0,'{"table": "line", "columns": ["id", "note", "price", "it''s", "image"], "types": ["", "", "", "", ""], "record": [5], "link": ["note"], "row_key": null}','[[30,3,{"real":"0x1.999999999999ap-4"},"\u00e9\\\"","a\u0000b",3]]');
INSERT INTO "redrive_archive_part" VALUES('c311762bdd169500b68843dcf4d014fd',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null}','[[3,"zenith","2020-01-01"]]');
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);
INSERT INTO "redrive_guard" VALUES('notes','hold','redrive_hold_changed_hold_tenant');
INSERT INTO "redrive_guard" VALUES('notes','hold','redrive_hold_placed_hold_tenant');
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,2,1,0,0,'968bf07998176b2f9a0630498f26c8d401576d9fdfe30717120fc8e3f0d09e81','done',NULL,1799409650955023,1799409651370016,NULL,415044,'d6c9f22d8a2c',0);
INSERT INTO "redrive_partition" VALUES('dlv_10zcxxkfef2fm7fy3fsfr0rvsh','notes:2026-08-01T00:00Z',2,0,'zenith','{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,1,0,0,'49c1d210d241a96f092059689c1b72dfdaf994b9b000734fd5cb3a9d02a947cc','done',NULL,1799409651649717,1799409651913099,NULL,263432,'d6c9f22d8a2c',0);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409650955023,'d6c9f22d8a2c',0,1769990400000000,2,1,'9c1353e893e15f8281ead0eeb8f5da0a13500fe12cb243c4769303dc14440e18','968bf07998176b2f9a0630498f26c8d401576d9fdfe30717120fc8e3f0d09e81');
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',2,1,1799409651649717,'d6c9f22d8a2c',0,1769990400000000,1,1,'cb363c0d471ce562f31b0e87f93cba10c114199c792ca283501e18a600e9a849','49c1d210d241a96f092059689c1b72dfdaf994b9b000734fd5cb3a9d02a947cc');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','d6c9f22d8a2c','note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000',1785542400000000,1769990400000000,1769990400000000,'5e25667588fa521efa3705c749976121',1799409648609171,'["zenith", null]',2,2,1799409648970232,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
CREATE INDEX pin_note ON pin (note);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_archive_due ON redrive_archive (policy, due_at);
CREATE INDEX redrive_archive_sweep ON redrive_archive (sweep, number);
CREATE INDEX redrive_outbox_due ON redrive_outbox (policy, due_at);
CREATE TRIGGER "redrive_hold_placed_hold_tenant" AFTER INSERT ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_hold_tenant" AFTER UPDATE ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
