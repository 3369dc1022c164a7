-- The SQL that ledger/features.py adds to migrations. It fills in the names in braces for each feature.

-- name: trigger (postgres)
CREATE TRIGGER ledger_feature_{name} AFTER {event} ON {schema}.{table}
FOR EACH ROW WHEN ({condition})
EXECUTE FUNCTION {schema}.record_feature('{name}', '{release}', '{error}', {live_us})

-- name: trigger (sqlite)
CREATE TRIGGER ledger_feature_{name}{suffix} AFTER {event} ON {table}
WHEN ({condition}) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = '{name}')
BEGIN
  INSERT INTO ledger_feature VALUES ('{name}', 0, '{release}', {rank});{refusal}
END

-- name: refusal (sqlite)
SELECT RAISE(ABORT, '{error}') FROM ledger_worker_release
WHERE release_rank < {rank} AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - {live_us}

-- name: backfill
INSERT INTO {schema}.ledger_feature SELECT '{name}', 0, '{release}', {rank}
WHERE EXISTS (SELECT 1 FROM {schema}.{table} AS new WHERE {condition})
ON CONFLICT DO NOTHING

-- name: backfill_unfinished
-- Waiting, leased and dead deliveries are those that a worker may still have to run.
INSERT INTO {schema}.ledger_feature SELECT '{name}', 0, '{release}', {rank}
WHERE EXISTS (SELECT 1 FROM {schema}.delivery_state AS s CROSS JOIN {schema}.{table} AS new
              WHERE s.disposition IN (0, 1, 4) AND new.seq = s.seq AND ({condition}))
ON CONFLICT DO NOTHING

-- name: backfill_newest
INSERT INTO {schema}.ledger_feature SELECT '{name}', 0, '{release}', {rank}
WHERE EXISTS (SELECT 1 FROM (SELECT * FROM {schema}.{table} ORDER BY event_seq DESC LIMIT 10000) AS new
              WHERE {condition})
ON CONFLICT DO NOTHING

-- name: payload_contains (postgres)
-- Keys are sorted, so only a payload whose first key starts with punctuation can contain the key "**".
substr(new.payload, 1, 3) BETWEEN '{" ' AND '{"*' AND position('{text}'::bytea IN new.payload) > 0

-- name: payload_contains (sqlite)
CAST(substr(new.payload, 1, 3) AS TEXT) BETWEEN '{" ' AND '{"*' AND instr(new.payload, '{text}') > 0
