-- Encrypt sensitive data again with another key.
-- Each page returns (row key, tenant, value), where the value is null unless it is encrypted. $1 after row key $2 limit
-- The pages of large tables omit plain values. Every 41st key stays, so that a page scans a bounded number of rows.
-- Each update replaces a value unless it has been erased or changed since it was read. $1 row key $2 old $3 new

-- name: rekey_callback_page
SELECT batch, '', request FROM {schema}.batch_callback
WHERE batch IN (SELECT DISTINCT c.batch FROM {schema}.batch_callback c WHERE c.batch > $1::bigint
                ORDER BY c.batch LIMIT $2::bigint)
ORDER BY batch

-- name: rekey_callback_update
UPDATE {schema}.batch_callback SET request = $3::text WHERE batch = $1::bigint AND request = $2::text

-- name: rekey_event_page
SELECT event_seq, tenant, CASE WHEN substr(content_type, 1, 33) = 'application/vnd.redrive.encrypted' THEN payload END
FROM {schema}.event
WHERE event_seq > $1::bigint AND (event_seq % 41 = 0 OR substr(content_type, 1, 33) = 'application/vnd.redrive.encrypted')
ORDER BY event_seq LIMIT $2::bigint

-- name: rekey_event_update
UPDATE {schema}.event SET payload = $3::bytea WHERE event_seq = $1::bigint AND payload = $2::bytea

-- name: rekey_job_page
SELECT seq, tenant, CASE WHEN substr(content_type, 1, 33) = 'application/vnd.redrive.encrypted' THEN payload END
FROM {schema}.delivery
WHERE seq > $1::bigint AND (seq % 41 = 0 OR substr(content_type, 1, 33) = 'application/vnd.redrive.encrypted')
ORDER BY seq LIMIT $2::bigint

-- name: rekey_job_update
UPDATE {schema}.delivery SET payload = $3::bytea WHERE seq = $1::bigint AND payload = $2::bytea

-- name: rekey_checkpoint_page
SELECT c.seq, (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = c.seq),
       CASE WHEN substr(c.value, 1, 10) = 'encrypted:' THEN c.value END
FROM {schema}.job_checkpoint c WHERE c.seq > $1::bigint ORDER BY c.seq LIMIT $2::bigint

-- name: rekey_checkpoint_update
UPDATE {schema}.job_checkpoint SET value = $3::text WHERE seq = $1::bigint AND value = $2::text

-- name: rekey_result_page
SELECT r.seq, (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = r.seq),
       CASE WHEN substr(r.value, 1, 10) = 'encrypted:' THEN r.value END
FROM {schema}.job_result r WHERE r.seq > $1::bigint AND (r.seq % 41 = 0 OR substr(r.value, 1, 10) = 'encrypted:')
ORDER BY r.seq LIMIT $2::bigint

-- name: rekey_result_update
UPDATE {schema}.job_result SET value = $3::text WHERE seq = $1::bigint AND value = $2::text

-- name: rekey_member_page
-- The results that ledger retention has moved to batches. A job that is in several batches has several rows.
SELECT m.seq, (SELECT b.tenant FROM {schema}.batch b WHERE b.batch = m.batch),
       CASE WHEN substr(m.value, 1, 10) = 'encrypted:' THEN m.value END
FROM {schema}.batch_member m WHERE m.seq > $1::bigint AND (m.seq % 41 = 0 OR substr(m.value, 1, 10) = 'encrypted:')
ORDER BY m.seq LIMIT $2::bigint

-- name: rekey_member_update
UPDATE {schema}.batch_member SET value = $3::text WHERE seq = $1::bigint AND value = $2::text
