BEGIN TRANSACTION;
CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant VARCHAR(40), note INTEGER, released TIMESTAMP);
INSERT INTO "hold" VALUES(1,'acme',2,NULL);
CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE, price FLOAT DEFAULT 0.1);
INSERT INTO "line" VALUES(20,2,0.1);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at TIMESTAMP NOT NULL, body TEXT DEFAULT 'diagnosis', "upload's é" INTEGER REFERENCES upload);
INSERT INTO "note" VALUES(2,'acme','2020-01-01','diagnosis',2);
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
	erase_at BIGINT, due_at BIGINT, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'8ebbb46e550d846af9e9302b4b3052a1','notes','notes:2026-08-01T00:00Z','acme','note',NULL,1,0,0,0,2114769714000000,NULL,2114769714000000,NULL);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	id BIGINT, 
	table_name TEXT, 
	source INTEGER, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('8ebbb46e550d846af9e9302b4b3052a1',0,'{"table": "line", "columns": ["id", "note", "price"], "types": ["", "", ""], "record": [3], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}','',1186679236431454263,'line',NULL);
INSERT INTO "redrive_archive_part" VALUES('8ebbb46e550d846af9e9302b4b3052a1',1,'{"table": "note", "columns": ["id", "tenant", "at", "body", "upload''s \u00e9"], "types": ["", "", "", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',2170357697315815873,'note',NULL);
CREATE TABLE redrive_archive_row (
	part BIGINT NOT NULL, 
	number INTEGER NOT NULL, 
	source INTEGER, 
	deleted_from TEXT, 
	columns TEXT NOT NULL, 
	cells TEXT NOT NULL, 
	PRIMARY KEY (part, number)
);
INSERT INTO "redrive_archive_row" VALUES(1186679236431454263,1,NULL,'line','{"6964":0,"6E6F7465":1,"7072696365":2}','[10,1,{"real":"0x1.999999999999ap-4"},1]');
INSERT INTO "redrive_archive_row" VALUES(2170357697315815873,1,NULL,'note','{"6964":0,"74656E616E74":1,"6174":2,"626F6479":3,"75706C6F6164277320C3A9":4}','[1,"acme","2020-01-01","diagnosis",1]');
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
INSERT INTO "redrive_hold_source" VALUES('notes','holds','note','table=hold object=note tenant=tenant released=released','id, tenant','',NULL);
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
CREATE TABLE redrive_outbox_payload (
	entry TEXT NOT NULL, 
	handler TEXT NOT NULL, 
	source INTEGER, 
	columns JSON, 
	payloads JSON NOT NULL, 
	PRIMARY KEY (entry), 
	FOREIGN KEY(entry) REFERENCES redrive_outbox (id) ON DELETE CASCADE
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,1,1,0,'ff54063d2e770a7cfa17015b8e65e1bb1b2ea7d1ccd6e779b799e25f37a5a5ec','done',NULL,1799409713936390,1799409714182652,NULL,246303,'d6c9f22d8a2c',1);
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('notes','note','{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "enabled": false, "archive_us": 315360000000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "names": ["id"], "unit": null, "tenant": null}]}, {"type": "node", "table": "line", "path": [{"type": "link", "table": "line", "columns": ["note"], "parent": "note", "referred": ["id"]}], "declared": false}], "tables": []}','{}');
INSERT INTO "redrive_policy" VALUES('uploads','upload','{"policy": {"type": "policy", "name": "uploads", "table": "upload", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": null, "enabled": false}, "nodes": [{"type": "node", "table": "upload", "path": [], "declared": true}], "tables": []}','{}');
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409713936390,'d6c9f22d8a2c',1,1769990400000000,1,1,'80d1a754aac7e1917bf29b1257cbd75a12614225863d1ff959f5b061f40fbdbb','ff54063d2e770a7cfa17015b8e65e1bb1b2ea7d1ccd6e779b799e25f37a5a5ec');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','d6c9f22d8a2c','note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000',1785542400000000,1769990400000000,1769990400000000,'c94265db85a231a839603bb220ce19ff',1799409712462277,'["acme", null]',1,1,1799409712672101,NULL,NULL,NULL);
CREATE TABLE upload (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP);
INSERT INTO "upload" VALUES(1,'acme','2020-01-01');
INSERT INTO "upload" VALUES(2,'acme','2020-01-01');
INSERT INTO "upload" VALUES(3,'acme','2020-01-01');
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE TRIGGER redrive_convert_batch AFTER UPDATE OF due_at ON redrive_archive
WHEN NEW.due_at IS NOT NULL OR NEW.records = 0 AND NEW.erase_at IS NOT NULL
BEGIN UPDATE redrive_archive SET erase_at = NEW.due_at, due_at = NULL WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_new_batch AFTER INSERT ON redrive_archive WHEN NEW.due_at IS NOT NULL
BEGIN UPDATE redrive_archive SET due_at = due_at WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_part AFTER UPDATE OF id ON redrive_archive_part WHEN NEW.table_name IS NULL
BEGIN
    INSERT INTO redrive_archive_row (part, number, deleted_from, columns, cells)
    SELECT
        NEW.id, key + 1,
        (SELECT json_extract(NEW.layout, '$.table') WHERE json_extract(NEW.layout, '$.row_key') IS NULL),
        (SELECT json_group_object(hex(value), key) FROM json_each(NEW.layout, '$.columns')), value
    FROM json_each(NEW.data); UPDATE redrive_archive_part
    SET table_name = json_extract(layout, '$.table'), layout = rtrim(layout, '}') || ', "upgrade redrive to read this archive": true}', data = ''
    WHERE id = NEW.id; END;
CREATE TRIGGER redrive_convert_new_part AFTER INSERT ON redrive_archive_part WHEN NEW.table_name IS NULL
BEGIN UPDATE redrive_archive_part SET id = random() WHERE archive = NEW.archive AND position = NEW.position; END;
CREATE INDEX redrive_archive_part_layout ON redrive_archive_part (table_name, layout);
CREATE INDEX redrive_partition_tenant ON redrive_partition (tenant);
CREATE INDEX redrive_archive_erase ON redrive_archive (policy, erase_at);
CREATE INDEX redrive_archive_sweep ON redrive_archive (sweep, number);
CREATE INDEX redrive_archive_tenant ON redrive_archive (tenant, sweep, number);
CREATE INDEX redrive_archive_part_source ON redrive_archive_part (source, table_name);
CREATE UNIQUE INDEX redrive_archive_part_id ON redrive_archive_part (id);
CREATE INDEX redrive_outbox_due ON redrive_outbox (policy, due_at);
CREATE INDEX redrive_outbox_handler ON redrive_outbox (handler);
CREATE INDEX redrive_outbox_tenant ON redrive_outbox (tenant);
CREATE INDEX redrive_archive_key_21cdc110591d6c63 ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('note')) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('note')) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('note')) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('note')) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE INDEX redrive_archive_key_696718526d6f7f32 ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('upload''s é')) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('upload''s é')) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('upload''s é')) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('upload''s é')) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('id')) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('id')) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('id')) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || json_extract(columns, '$.' || hex('id')) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE TRIGGER "redrive_hold_placed_hold_tenant" AFTER INSERT ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_hold_tenant" AFTER UPDATE ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
