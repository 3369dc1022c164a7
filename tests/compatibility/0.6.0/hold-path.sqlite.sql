BEGIN TRANSACTION;
CREATE TABLE "file" (id INTEGER PRIMARY KEY, tenant TEXT DEFAULT 'acme', at TIMESTAMP DEFAULT '2020-01-01', held BOOLEAN, link INTEGER DEFAULT 1 REFERENCES matter, ref INTEGER DEFAULT 1);
INSERT INTO "file" VALUES(1,'acme','2020-01-01',0,1,1);
CREATE TABLE matter (id INTEGER PRIMARY KEY, tenant TEXT DEFAULT 'acme', at TIMESTAMP DEFAULT '2020-01-01', held BOOLEAN, link INTEGER DEFAULT 1, ref INTEGER DEFAULT 1);
INSERT INTO "matter" VALUES(1,'acme','2020-01-01',1,1,1);
CREATE TABLE "note" (id INTEGER PRIMARY KEY, tenant TEXT DEFAULT 'acme', at TIMESTAMP DEFAULT '2020-01-01', held BOOLEAN, link INTEGER DEFAULT 1, ref INTEGER DEFAULT 1 REFERENCES file);
INSERT INTO "note" VALUES(1,'acme','2020-01-01',0,1,1);
CREATE TABLE other (id INTEGER PRIMARY KEY, tenant TEXT DEFAULT 'acme', at TIMESTAMP DEFAULT '2020-01-01', held BOOLEAN, link INTEGER DEFAULT 1, ref INTEGER DEFAULT 1);
INSERT INTO "other" VALUES(1,'acme','2020-01-01',0,1,1);
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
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
INSERT INTO "redrive_partition" VALUES('dlv_25hpw4d5k7qrckdc71z6ry7q73','swept:2027-01-08T12:02:51Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1799409771000000}',0,NULL,0,0,0,0,0,'',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO "redrive_sweep" VALUES('swept:2027-01-08T12:02:51Z','swept','2c7ebc92efe2','note id tenant at -; reflected: note(ref) owned by matter column=held',1799409771000000,1783857771000000,1783857771000000,'14e25d4a9871f4997bf46ff7dfff49ea',1799409771584983,'["acme", null]',1,1,1799409771751294,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
