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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null}',1,NULL,1,1,1,1,0,'6ec5bb7e16685b6031a7bbcb046d2261eb306db4b66cc82dba0bf4ef01e01b46','done',NULL,1799409608894399,1799409608920434,NULL,26044,'097179ce4006',1);
INSERT INTO "redrive_partition" VALUES('dlv_10zcxxkfef2fm7fy3fsfr0rvsh','notes:2026-08-01T00:00Z',2,0,'zenith','{"tenant": "zenith", "after": null, "upto": null}',1,NULL,1,1,2,0,0,'ab01bdcf682684d51107fee23ebb9c29a56e61d5cbe43d27d7711bcf55135636','done',NULL,1799409608758865,1799409608838841,NULL,79985,'097179ce4006',0);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',2,1,1799409608758865,'097179ce4006',0,1769990400000000,1,2,'93b979fa56e8f7a89e2cbbe35e6e9b479b5a8586360068b72beb71dd00b4bfce','ab01bdcf682684d51107fee23ebb9c29a56e61d5cbe43d27d7711bcf55135636');
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409608894399,'097179ce4006',1,1769990400000000,1,1,'a34f873cc724fe2f9f927e412c5c0064b0c3e32c722e5c96495b60d962bfd09e','6ec5bb7e16685b6031a7bbcb046d2261eb306db4b66cc82dba0bf4ef01e01b46');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','097179ce4006','note id tenant at - holds table=hold object=note tenant=tenant released=released',1785542400000000,1769990400000000,1769990400000000,'c7f49e8f520ce9392d8e1f2b77d79c43',1799409607258515,'["zenith", null]',2,2,1799409607513115,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
CREATE INDEX redrive_hold_change_tenant ON redrive_hold_change (tenant, changes);
CREATE TRIGGER "redrive_hold_placed_hold_tenant" AFTER INSERT ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_hold_tenant" AFTER UPDATE ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
