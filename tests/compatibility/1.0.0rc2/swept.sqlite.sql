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
	erase_at BIGINT, 
	linked_tenants JSON, 
	held_by_other_tenants INTEGER, 
	pending_erasure JSON, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'690eab4f90af4440bea0314504249aba','notes','notes:2026-08-01T00:00Z','acme','note',NULL,1,0,0,0,2114926699000000,NULL,2114926699000000,'[]',NULL,NULL);
INSERT INTO "redrive_archive" VALUES(2,'90fee852307247615d2cfbd3b07d6915','notes','notes:2026-08-01T00:00Z','zenith','note',NULL,1,0,0,0,2114926699000000,NULL,2114926699000000,'[]',NULL,NULL);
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
INSERT INTO "redrive_archive_part" VALUES('690eab4f90af4440bea0314504249aba',0,'{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["", "", "", "", "", "", ""], "record": [7], "link": ["note"], "row_key": null}','',1726080781636531755,'line',NULL);
INSERT INTO "redrive_archive_part" VALUES('690eab4f90af4440bea0314504249aba',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null}','',1726080782756160397,'note',NULL);
INSERT INTO "redrive_archive_part" VALUES('90fee852307247615d2cfbd3b07d6915',0,'{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["", "", "", "", "", "", ""], "record": [7], "link": ["note"], "row_key": null}','',1726080796804063779,'line',NULL);
INSERT INTO "redrive_archive_part" VALUES('90fee852307247615d2cfbd3b07d6915',1,'{"table": "note", "columns": ["id", "tenant", "at"], "types": ["", "", ""], "record": [0], "link": [], "row_key": null}','',1726080800383027945,'note',NULL);
CREATE TABLE redrive_archive_row (
	part BIGINT NOT NULL, 
	number INTEGER NOT NULL, 
	source INTEGER, 
	deleted_from TEXT, 
	columns TEXT NOT NULL, 
	cells TEXT NOT NULL, 
	PRIMARY KEY (part, number)
);
INSERT INTO "redrive_archive_row" VALUES(1726080781636531755,1,NULL,'line','#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH','[20,2,{"real":"0x1.3333333333334p-2"},{"real":"0x1.199999999999ap+0"},9007199254740993,"\u00e9''\"\\",{"blob":"00ff"},2]');
INSERT INTO "redrive_archive_row" VALUES(1726080782756160397,1,NULL,'note','#pWFFJw6dqG01sda5G2','[2,"acme","2020-01-02 03:04:05.678901+00:00"]');
INSERT INTO "redrive_archive_row" VALUES(1726080796804063779,1,NULL,'line','#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH','[30,3,null,null,null,"",null,3]');
INSERT INTO "redrive_archive_row" VALUES(1726080796804063779,2,NULL,'line','#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH','[31,3,null,null,null,null,null,3]');
INSERT INTO "redrive_archive_row" VALUES(1726080800383027945,1,NULL,'note','#pWFFJw6dqG01sda5G2','[3,"zenith","2020-01-03 00:00:00+00:00"]');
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
INSERT INTO "redrive_partition" VALUES('dlv_28xynhet72k9jjnrnctjtytnkv','notes:2026-08-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,1,1,0,'b56e45c5ed499538bc0759144c76be3cf966718a07f5eb55e8dcfa2e8f73025b','done',NULL,1799566699102517,1799566699144646,NULL,45745,'d6c9f22d8a2c',1);
INSERT INTO "redrive_partition" VALUES('dlv_10zcxxkfef2fm7fy3fsfr0rvsh','notes:2026-08-01T00:00Z',2,0,'zenith','{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}',1,NULL,1,1,2,0,0,'79a4d98edd23adf6677c3fb2ab73c83371fd796dc7dc8b576cca8fe6c3e10b97','done',NULL,1799566699214960,1799566699282442,NULL,67537,'d6c9f22d8a2c',0);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',1,1,1799566699102517,'d6c9f22d8a2c',1,1769990400000000,1,1,'d466827b3fdec63a21cd491e1318cf3e6f1a75918dcbb5a1882c56450fdf0771','b56e45c5ed499538bc0759144c76be3cf966718a07f5eb55e8dcfa2e8f73025b');
INSERT INTO "redrive_receipt" VALUES('notes:2026-08-01T00:00Z',2,1,1799566699214960,'d6c9f22d8a2c',0,1769990400000000,1,2,'0d89ddbeca206d83a088974ad6cf595497a69c6b06e7279b08a1004435b3d9eb','79a4d98edd23adf6677c3fb2ab73c83371fd796dc7dc8b576cca8fe6c3e10b97');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-08-01T00:00Z','notes','d6c9f22d8a2c','note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000',1785542400000000,1769990400000000,1769990400000000,'519c771a6bab3205fe4f5f1f2edc2174',1799566698089643,'["zenith", null]',2,2,1799566698157368,NULL,NULL,NULL);
CREATE INDEX note_age ON note (tenant, at, id);
CREATE INDEX hold_note ON hold (note);
CREATE INDEX line_note ON line (note);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_archive_row_untagged ON redrive_archive_row (part) WHERE columns NOT GLOB '#*';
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
