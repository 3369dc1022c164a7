-- Payloads that were erased on request, and the erasure of sensitive data (see maintenance/sensitive.py).

-- name: payload_erased_at
-- When the payload of a delivery's event was erased. No row if it was not. $1 seq
SELECT e.purged_at FROM {schema}.event e
WHERE e.event_seq = (SELECT d.event_seq FROM {schema}.delivery d WHERE d.seq = $1::bigint) AND e.purged_at IS NOT NULL

-- name: payload_stored_hash
-- $1 seq
SELECT i.payload_hash FROM {schema}.identity i
WHERE i.delivery_id = (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = $1::bigint)

-- name: sensitive_next_due
SELECT min(due_at) FROM {schema}.pending_erasure

-- name: sensitive_due
-- $1 due by $2 limit
SELECT erasure, seq, event_seq FROM {schema}.pending_erasure WHERE due_at <= $1::bigint
ORDER BY due_at LIMIT $2::bigint FOR UPDATE SKIP LOCKED

-- name: sensitive_kept
-- The jobs whose results a batch may still read, and until when. It may while it is open or its callback can run, and
-- for a period after it closes. $1 seqs $2 now $3 when to look again $4 that period
SELECT seq, max(kept_until) FROM (
  SELECT m.seq, (SELECT CASE WHEN b.closed_at IS NULL OR (
                   SELECT count(*) FROM {schema}.batch_callback c WHERE c.batch = b.batch
                     AND ((SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = c.seq) <= 1
                          OR (SELECT count(*) FROM {schema}.dead_letter l WHERE l.seq = c.seq AND l.state || '' = 'open') > 0)) > 0
                 THEN $3::bigint ELSE b.closed_at + $4::bigint END
                 FROM {schema}.batch b WHERE b.batch = m.batch) AS kept_until
  FROM {schema}.batch_member m WHERE m.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))) AS kept
WHERE kept_until > $2::bigint GROUP BY seq

-- name: sensitive_erase_results
-- $1 seqs $2 the reason
UPDATE {schema}.job_result SET value = NULL, omitted = $2::text
WHERE seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND value IS NOT NULL

-- name: sensitive_erase_member_results
UPDATE {schema}.batch_member SET value = NULL, omitted = $2::text
WHERE seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND value IS NOT NULL

-- name: sensitive_erase_events
-- Erase those of the events that no delivery needs. $1 event_seqs $2 an empty payload
UPDATE {schema}.event SET payload = $2::bytea
WHERE event_seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND length(payload) > 0
  AND (SELECT count(*) FROM {schema}.delivery d WHERE d.event_seq = event.event_seq
         AND ((SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) <= 1
              OR (SELECT count(*) FROM {schema}.dead_letter l WHERE l.seq = d.seq AND l.state || '' = 'open') > 0)) = 0

-- name: sensitive_postpone
UPDATE {schema}.pending_erasure SET due_at = $2::bigint WHERE erasure = $1::bigint

-- name: sensitive_done
DELETE FROM {schema}.pending_erasure
WHERE erasure = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
