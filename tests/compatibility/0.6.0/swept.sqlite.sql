BEGIN TRANSACTION;
CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant VARCHAR(40), note INTEGER, released TIMESTAMP);
INSERT INTO "hold" VALUES(1,'acme',1,NULL);
CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE, price FLOAT, total NUMERIC(18, 2), serial BIGINT, body TEXT, image BYTEA);
INSERT INTO "line" VALUES(10,1,NULL,NULL,NULL,'held',NULL);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at TIMESTAMP NOT NULL);
INSERT INTO "note" VALUES(1,'acme','2020-01-01 00:00:00+00:00');
INSERT INTO "note" VALUES(4,'acme','2999-01-01 00:00:00+00:00');
INSERT INTO "note" VALUES(5,'zenith','2999-01-01 00:00:00+00:00');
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
INSERT INTO "redrive_archive" VALUES(1,'3acf4a671caedc59ea57b529d9d21b48','notes','notes:2026-08-01T00:00Z','acme','note',NULL,1,0,0,0,2114769517000000,NULL,2114769517000000);
INSERT INTO "redrive_archive" VALUES(2,'ba079dc33e8747bdba9905614f784216','notes','notes:2026-08-01T00:00Z','zenith','note',NULL,1,0,0,0,2114769517000000,NULL,2114769517000000);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('3acf4a671caedc59ea57b529d9d21b48',0,'{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["", "", "", "", "", "", ""], "record": [7], "link": ["note"], "row_key": null}','[[20,2,{"real":"0x1.3333333333334p-2"},{"real":"0x1.199999999999ap+0"},9007199254740993,"\u00e9''\"\\",{"blob":"00ff"},2]]');
INSERT INTO "redrive_archive_part" VALUES('3acf4a671caedc59ea57b529d9d21b48',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null}','[[2,"acme","2020-01-02 03:04:05.678901+00:00"]]');
INSERT INTO "redrive_archive_part" VALUES('ba079dc33e8747bdba9905614f784216',0,'{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["", "", "", "", "", "", ""], "record": [7], "link": ["note"], "row_key": null}','[[30,3,null,null,null,"",null,3],[31,3,null,null,null,null,null,3]]');
INSERT INTO "redrive_archive_part" VALUES('ba079dc33e8747bdba9905614f784216',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null}','[[3,"zenith","2020-01-03 00:00:00+00:00"]]');
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);
INSERT INTO "redrive_guard" VALUES('notes','hold','redrive_hold_changed_hold_tenant');
INSERT INTO "redrive_guard" VALUES('notes','hold','redrive_hold_placed_hold_tenant');
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
INSERT INTO "redrive_hold_change" VALUES('acme',1);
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,1,1,0,'acc65a1943256bff5191fb659d431b191dec1c269a9941c8906f50e861ccea6f','done',NULL,1799409517315174,1799409517548950,NULL,233823,'d6c9f22d8a2c',1);
INSERT INTO "redrive_partition" VALUES('dlv_10zcxxkfef2fm7fy3fsfr0rvsh','notes:2026-08-01T00:00Z',2,0,'zenith','{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,2,0,0,'607178bb09f93d5212a38fd0c6ea87abc581813308fd6af1c89d517ef2d4c543','done',NULL,1799409517715841,1799409517854485,NULL,138696,'d6c9f22d8a2c',0);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409517315174,'d6c9f22d8a2c',1,1769990400000000,1,1,'42b3c506211bb600745778f5665fabea5a3f94d8e1054d8964ceab5bdeea95c9','acc65a1943256bff5191fb659d431b191dec1c269a9941c8906f50e861ccea6f');
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',2,1,1799409517715841,'d6c9f22d8a2c',0,1769990400000000,1,2,'a8d520bef72d9ab4431ea142973952856fdecb9c693e4e3a8a2110730d77c61e','607178bb09f93d5212a38fd0c6ea87abc581813308fd6af1c89d517ef2d4c543');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','d6c9f22d8a2c','note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000',1785542400000000,1769990400000000,1769990400000000,'0751f97b55fa941e6e328b0a223de976',1799409515303575,'["zenith", null]',2,2,1799409515539741,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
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
