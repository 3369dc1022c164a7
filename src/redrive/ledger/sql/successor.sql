-- The deliveries from which successors inherit. See lifecycle/successor.py.

-- name: successor_source
-- Whether a delivery has a lock or sequence, its options and its priority. $1 seq
SELECT s.blocked_us IS NOT NULL, (SELECT o.options FROM {schema}.job_options o WHERE o.seq = $1::bigint), s.priority
FROM {schema}.delivery_state s WHERE s.seq = $1::bigint

-- name: successor_event_source
-- An event's first delivery that has a sequence, preferably to a given destination: its seq, the sequence's name, its
-- position and whether it blocks when dead. $1 event_seq $2 destination
SELECT m.seq, m.name, m.place, m.blocks_when_dead FROM {schema}.order_member m
WHERE m.seq = (SELECT d.seq FROM {schema}.delivery d
               WHERE d.event_seq = $1::bigint
                 AND (SELECT s.blocked_us FROM {schema}.delivery_state s WHERE s.seq = d.seq) IS NOT NULL
               ORDER BY d.destination <> $2::text, d.seq LIMIT 1)

-- name: successor_correction
-- The ID of the delivery that corrected a dead letter. $1 seq
SELECT category FROM {schema}.transition WHERE seq = $1::bigint AND kind = 'corrected'

-- name: successor_id
-- The ID of the job that corrected or replaced a job. $1 delivery ID $2 tenant
SELECT coalesce(category, substr({transition_code}, length('replaced:') + 1)) FROM {schema}.transition
WHERE seq = (SELECT d.seq FROM {schema}.delivery d
             WHERE d.seq = (SELECT seq FROM {schema}.identity WHERE delivery_id = $1::bytea) AND d.tenant || '' = $2::text)
  AND (kind = 'corrected' OR (kind = 'cancelled' AND {transition_code} LIKE 'replaced:%'))

-- name: successor_links
-- The ID of each delivery's correction or replacement, of a dead letter's copies, and of an unfinished copy's original.
-- $1 seqs
SELECT t.seq, t.kind, coalesce(t.category, substr(t.reason_code, length('replaced:') + 1))
FROM {schema}.transition t
WHERE t.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
  AND (t.kind = 'corrected' OR t.reason_code LIKE 'replaced:%'
       OR (t.kind = 'resent' AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = t.seq) = 4)
       OR (t.kind = 'copy_of' AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = t.seq) <= 1))

-- name: successor_imports
-- The deliveries as which replayed messages were imported after failing again. $1 seqs
SELECT f.parent, f.seq FROM {schema}.foreign_letter f
WHERE f.parent = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))

-- name: successor_seqs
-- The seq and ID of each known delivery, in the given order. $1 concatenated delivery IDs
SELECT i.seq, i.delivery_id FROM {id_offsets}
CROSS JOIN LATERAL (
  SELECT i.seq, i.delivery_id FROM {schema}.identity i WHERE i.delivery_id = substr($1::bytea, part.at, 16) OFFSET 0) i
ORDER BY part.at
