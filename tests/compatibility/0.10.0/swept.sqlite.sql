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
	erase_at BIGINT, due_at BIGINT, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'6025e8e9b5168473b2428631f518b8f3','notes','notes:2026-08-01T00:00Z','acme','note',NULL,1,0,0,0,2114769576000000,NULL,2114769576000000,NULL);
INSERT INTO "redrive_archive" VALUES(2,'bfed1aa4945da6f885804308195a78f1','notes','notes:2026-08-01T00:00Z','zenith','note',NULL,1,0,0,0,2114769577000000,NULL,2114769577000000,NULL);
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
INSERT INTO "redrive_archive_part" VALUES('6025e8e9b5168473b2428631f518b8f3',0,'{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["", "", "", "", "", "", ""], "record": [7], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}','',1704992179026151735,'line',NULL);
INSERT INTO "redrive_archive_part" VALUES('6025e8e9b5168473b2428631f518b8f3',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1704992191878856690,'note',NULL);
INSERT INTO "redrive_archive_part" VALUES('bfed1aa4945da6f885804308195a78f1',0,'{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["", "", "", "", "", "", ""], "record": [7], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}','',1704992220236127545,'line',NULL);
INSERT INTO "redrive_archive_part" VALUES('bfed1aa4945da6f885804308195a78f1',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1704992222997143878,'note',NULL);
CREATE TABLE redrive_archive_row (
	part BIGINT NOT NULL, 
	number INTEGER NOT NULL, 
	source INTEGER, 
	deleted_from TEXT, 
	columns TEXT NOT NULL, 
	cells TEXT NOT NULL, 
	PRIMARY KEY (part, number)
);
INSERT INTO "redrive_archive_row" VALUES(1704992179026151735,1,NULL,'line','#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH','[20,2,{"real":"0x1.3333333333334p-2"},{"real":"0x1.199999999999ap+0"},9007199254740993,"\u00e9''\"\\",{"blob":"00ff"},2]');
INSERT INTO "redrive_archive_row" VALUES(1704992191878856690,1,NULL,'note','#pWFFJw6dqG01sda5G2','[2,"acme","2020-01-02 03:04:05.678901+00:00"]');
INSERT INTO "redrive_archive_row" VALUES(1704992220236127545,1,NULL,'line','#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH','[30,3,null,null,null,"",null,3]');
INSERT INTO "redrive_archive_row" VALUES(1704992220236127545,2,NULL,'line','#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH','[31,3,null,null,null,null,null,3]');
INSERT INTO "redrive_archive_row" VALUES(1704992222997143878,1,NULL,'note','#pWFFJw6dqG01sda5G2','[3,"zenith","2020-01-03 00:00:00+00:00"]');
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,1,1,0,'e2f430841e60a02d9d2db7b292b94724291edd9dd8a123e29d004dd45d68853b','done',NULL,1799409576736442,1799409576930083,NULL,193685,'d6c9f22d8a2c',1);
INSERT INTO "redrive_partition" VALUES('dlv_10zcxxkfef2fm7fy3fsfr0rvsh','notes:2026-08-01T00:00Z',2,0,'zenith','{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,2,0,0,'b2d58417062951c17344f7fc8924dd47aff0a468b7542549353eda28fe43ecd6','done',NULL,1799409577066383,1799409577123109,NULL,56765,'d6c9f22d8a2c',0);
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    origin TEXT,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('notes','note','{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "enabled": false, "archive_us": 315360000000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "names": ["id"], "unit": null, "tenant": null}]}, {"type": "node", "table": "line", "path": [{"type": "link", "table": "line", "columns": ["note"], "parent": "note", "referred": ["id"]}], "declared": false}], "tables": [], "current_names": [], "hold_links": [["owner", "line", ["note"], "note", ["id"], false, "", "", ""], ["source", "note", ["id", "tenant"], "note", [], false, "notes", "table=hold object=note tenant=tenant released=released", ""]]}','{}','');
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799409576736442,'d6c9f22d8a2c',1,1769990400000000,1,1,'dbdabfb3da7c4f42353f0f789020ed5fc7c239fb3ae7aea728385481c67cfe0f','e2f430841e60a02d9d2db7b292b94724291edd9dd8a123e29d004dd45d68853b');
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',2,1,1799409577066383,'d6c9f22d8a2c',0,1769990400000000,1,2,'92a140d53e9fc1c5049df3b590b9e1dc483a0cb4a078cc91ed4a0a3f80302ae5','b2d58417062951c17344f7fc8924dd47aff0a468b7542549353eda28fe43ecd6');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','d6c9f22d8a2c','note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000',1785542400000000,1769990400000000,1769990400000000,'2e3095544def07802f68fc4f9a0474e5',1799409573829714,'["zenith", null]',2,2,1799409573974114,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_archive_row_untagged ON redrive_archive_row (part) WHERE columns NOT GLOB '#*';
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
CREATE INDEX redrive_archive_key_21cdc110591d6c63 ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, '7bRlYk'), 0) - 2) / 6, json_extract(columns, '$.' || hex('note'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, '7bRlYk'), 0) - 2) / 6, json_extract(columns, '$.' || hex('note'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, '7bRlYk'), 0) - 2) / 6, json_extract(columns, '$.' || hex('note'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, '7bRlYk'), 0) - 2) / 6, json_extract(columns, '$.' || hex('note'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE TRIGGER "redrive_hold_placed_hold_tenant" AFTER INSERT ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_hold_tenant" AFTER UPDATE ON "hold" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."tenant", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
