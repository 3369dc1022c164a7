BEGIN TRANSACTION;
CREATE TABLE folder (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, name TEXT);
INSERT INTO "folder" VALUES(1,'acme','2020-01-01','inbox');
CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant TEXT, note INTEGER, released TIMESTAMP);
INSERT INTO "hold" VALUES(1,'acme',1,NULL);
CREATE TABLE line (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, note INTEGER);
INSERT INTO "line" VALUES(1,'acme','2020-01-01',1);
CREATE TABLE log (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, body TEXT);
INSERT INTO "log" VALUES(1,'acme','2020-01-01','');
CREATE TABLE message (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, note INTEGER REFERENCES note ON DELETE CASCADE);
INSERT INTO "message" VALUES(1,'acme','2020-01-01',1);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, folder INTEGER REFERENCES folder ON DELETE CASCADE, held BOOLEAN, number INTEGER NOT NULL UNIQUE);
INSERT INTO "note" VALUES(1,'acme','2020-01-01',1,1,7);
CREATE TABLE pin (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, note INTEGER REFERENCES note ON DELETE SET NULL);
INSERT INTO "pin" VALUES(1,'acme','2020-01-01',1);
CREATE TABLE redrive_hold_change (
	tenant TEXT NOT NULL, 
	changes BIGINT NOT NULL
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
INSERT INTO "redrive_partition" VALUES('dlv_4mrc2662ydp7en74rkv1g7y3we','notes:2027-01-08T12:02:42Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1799409762000000}',0,NULL,0,0,0,0,0,'',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO "redrive_sweep" VALUES('notes:2027-01-08T12:02:42Z','notes','7218f8220cec','note id tenant at - holds column=held',1799409762000000,1783857762000000,1783857762000000,'868a3e56897e6ea39dfe7e5121a33451',1799409762938328,'["acme", null]',1,1,1799409763071391,NULL,NULL,NULL);
CREATE INDEX folder_age ON folder (tenant, at, id);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX message_age ON message (tenant, at, id);
CREATE INDEX line_age ON line (tenant, at, id);
CREATE INDEX pin_age ON pin (tenant, at, id);
CREATE INDEX log_age ON log (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX message_note ON message (note);
CREATE INDEX line_note ON line (note);
CREATE INDEX pin_note ON pin (note);
CREATE INDEX note_folder ON note (folder);
CREATE INDEX redrive_hold_change_tenant ON redrive_hold_change (tenant, changes);
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
