BEGIN TRANSACTION;
CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant VARCHAR(40), note INTEGER, released TIMESTAMP);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at TIMESTAMP NOT NULL, body TEXT DEFAULT 'diagnosis');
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
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	PRIMARY KEY (archive, position)
);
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
INSERT INTO "redrive_outbox" VALUES('d900b4815539bf6b107dd984c6785939','notes','notes:2026-08-01T00:00Z','acme','forget',1,'{"notes:2026-08-01T00:00Z/d900b4815539bf6b107dd984c6785939/1": {"id": 1, "body": "diagnosis"}}',1799409666000000);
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,0,0,0,'35edfd94ec178b65f986be275f6a7162e2601c9825ff63ea71e874155e23b036','done',NULL,1799409666362853,1799409666616504,NULL,253706,'d6c9f22d8a2c',0);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409666362853,'d6c9f22d8a2c',0,1769990400000000,1,0,'9f3cdc470381c2519ab8f72c2540a9ba5c4e53e43caafc27a22f050f5f41986f','35edfd94ec178b65f986be275f6a7162e2601c9825ff63ea71e874155e23b036');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','d6c9f22d8a2c','note id tenant at - holds table=hold object=note tenant=tenant released=released after_delete forget - id body',1785542400000000,1769990400000000,1769990400000000,'9f0e55149f8f7f4be333be0aa68624ef',1799409663693797,'["acme", null]',1,1,1799409664069010,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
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
