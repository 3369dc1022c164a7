BEGIN TRANSACTION;
CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant VARCHAR(40), note INTEGER, released TIMESTAMP);
INSERT INTO "hold" VALUES(1,'acme',1,NULL);
CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE, price FLOAT, total NUMERIC(18, 2), serial BIGINT, body TEXT, image BYTEA);
INSERT INTO "line" VALUES(10,1,NULL,NULL,NULL,'held',NULL);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at TIMESTAMP NOT NULL);
INSERT INTO "note" VALUES(1,'acme','2020-01-01 00:00:00+00:00');
INSERT INTO "note" VALUES(4,'acme','2999-01-01 00:00:00+00:00');
INSERT INTO "note" VALUES(5,'zenith','2999-01-01 00:00:00+00:00');
CREATE TABLE redrive_hold_change (
	tenant TEXT NOT NULL, 
	changes BIGINT NOT NULL
);
INSERT INTO "redrive_hold_change" VALUES('acme',1);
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,1,1,0,'db65f8609816380db9c4fba739c7ee1b30057209c8fff5be46d6c1120fb6c7d4','done',NULL,1799409614770247,1799409614918212,NULL,147983,'097179ce4006',1);
INSERT INTO "redrive_partition" VALUES('dlv_10zcxxkfef2fm7fy3fsfr0rvsh','notes:2026-08-01T00:00Z',2,0,'zenith','{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,2,0,0,'7e73dbf164148b4ea01286d4f5832bfbc3895ce4a449b2d841afbb353d3e076e','done',NULL,1799409615059944,1799409615088638,NULL,28715,'097179ce4006',0);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409614770247,'097179ce4006',1,1769990400000000,1,1,'1c2581163d5ce25272d43c4414ea449fb3dc3cb79a7567b459f4d5e47d2b109a','db65f8609816380db9c4fba739c7ee1b30057209c8fff5be46d6c1120fb6c7d4');
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',2,1,1799409615059944,'097179ce4006',0,1769990400000000,1,2,'1c931e367c2a1ff9d3c3e492e7fd84c90922d8e38788df7e153fb0e42ab0a7f9','7e73dbf164148b4ea01286d4f5832bfbc3895ce4a449b2d841afbb353d3e076e');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','097179ce4006','note id tenant at - holds table=hold object=note tenant=tenant released=released',1785542400000000,1769990400000000,1769990400000000,'b5f41c74da9a6cc3e323ab689a58234e',1799409613352692,'["zenith", null]',2,2,1799409613589893,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
CREATE INDEX redrive_hold_change_tenant ON redrive_hold_change (tenant, changes);
CREATE TRIGGER "redrive_hold_placed_hold_tenant" AFTER INSERT ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_hold_tenant" AFTER UPDATE ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
