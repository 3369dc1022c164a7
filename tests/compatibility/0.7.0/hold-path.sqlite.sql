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
CREATE TABLE redrive_hold_source (
    policy TEXT NOT NULL,
    kind TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    detail TEXT NOT NULL,
    parent TEXT NOT NULL,
    retired_through BIGINT,
    PRIMARY KEY (policy, kind, table_name, definition, detail, parent)
);
INSERT INTO "redrive_hold_source" VALUES('matters','holds','matter','column=held','','',NULL);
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
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('swept','note','{"policy": {"type": "policy", "name": "swept", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": null, "enabled": false}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "owners": [{"type": "owner", "path": [{"type": "step", "links": [{"type": "link", "table": "note", "columns": ["ref"], "parent": "file", "referred": ["id"]}]}, {"type": "step", "links": [{"type": "link", "table": "file", "columns": ["link"], "parent": "matter", "referred": ["id"]}]}], "protections": [{"type": "protection", "holds": {"type": "row_hold", "column": "held"}, "names": [], "unit": null, "tenant": null}]}]}], "tables": []}','{}');
INSERT INTO "redrive_policy" VALUES('matters','matter','{"policy": {"type": "policy", "name": "matters", "table": "matter", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": null, "enabled": false, "extra_holds": [{"type": "row_hold", "column": "held"}]}, "nodes": [{"type": "node", "table": "matter", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "row_hold", "column": "held"}, "names": [], "unit": null, "tenant": null}]}], "tables": []}','{}');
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
CREATE INDEX note_age ON note (tenant, at, id);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_partition_tenant ON redrive_partition (tenant);
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
