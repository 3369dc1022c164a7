-- A job's sequence spans destinations. Stored jobs keep their positions and their on_dead.

-- This repeats order_digest, which an upgrade installs only after its migrations.
UPDATE {schema}.order_member m SET key_id = (
  SELECT ('x' || encode(substr(sha256(convert_to(string_agg(
           CASE WHEN code < 127 THEN c.letter
                WHEN code < 65536 THEN chr(92) || 'u' || lpad(to_hex(code), 4, '0')
                ELSE chr(92) || 'u' || to_hex(55232 + code / 1024) || chr(92) || 'u' || to_hex(56320 + mod(code, 1024)) END,
           '' ORDER BY c.o), 'UTF8')), 1, 8), 'hex'))::bit(64) >> 1
  FROM unnest(string_to_array(jsonb_build_array(d.tenant, '', m.name)::text, NULL)) WITH ORDINALITY c (letter, o),
       ascii(c.letter) code
)::bigint | 1
FROM {schema}.delivery d
WHERE d.seq = m.seq AND m.key_id & 1 = 1 AND d.destination <> '' AND d.handler NOT IN ('webhook', 'queue.' || d.destination);

-- `redrive ledger verify` compares the jobs that were accepted until this time only within each destination.
INSERT INTO {schema}.maintenance (job, ran_at)
SELECT 'sequences merged', d.first_queued_at FROM {schema}.order_member m JOIN {schema}.delivery d ON d.seq = m.seq
WHERE m.key_id & 1 = 1 AND d.destination <> '' AND d.handler NOT IN ('webhook', 'queue.' || d.destination)
ORDER BY d.first_queued_at DESC LIMIT 1;

-- Wake the sequences that lose or gain a job, and move the jobs to their new queues.
INSERT INTO {schema}.order_wakeup (key_id)
WITH moved AS (
  SELECT q.key_id AS old_id, m.key_id AS new_id FROM {schema}.order_queue q JOIN {schema}.order_member m ON m.seq = q.seq
  WHERE q.key_id & 1 = 1 AND m.key_id & 1 = 1 AND m.key_id <> q.key_id
)
SELECT old_id FROM moved UNION SELECT new_id FROM moved;

UPDATE {schema}.order_queue AS q SET key_id = m.key_id FROM {schema}.order_member m
WHERE m.seq = q.seq AND q.key_id & 1 = 1 AND m.key_id & 1 = 1 AND m.key_id <> q.key_id;

-- Each of the merged sequences had a turn. Now it belongs to the job whose lease ends last, or else to the first job.
DELETE FROM {schema}.order_turn WHERE key_id & 1 = 1 AND key_id IN (SELECT key_id FROM {schema}.order_wakeup);

INSERT INTO {schema}.order_turn (key_id, seq)
SELECT key_id, seq FROM (
  SELECT q.key_id, q.seq, s.disposition = 0 AND s.blocked_at IS NOT NULL AS is_blocked, row_number() OVER (
           PARTITION BY q.key_id ORDER BY CASE s.disposition WHEN 1 THEN s.leased_until ELSE 0 END DESC, q.place, q.seq) AS n
  FROM {schema}.order_queue q JOIN {schema}.delivery_state s ON s.seq = q.seq
  WHERE q.key_id & 1 = 1 AND q.key_id IN (SELECT key_id FROM {schema}.order_wakeup)
) AS ranked WHERE n = 1 AND NOT is_blocked;

-- Block the other waiting jobs, and take them out of their locks' queues until they lead their sequences.
UPDATE {schema}.delivery_state
SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, deadline_at = deadline_at + 30000000000000000, blocked_at = {schema}.clock_us()
WHERE disposition = 0 AND blocked_at IS NULL AND seq IN (
  SELECT q.seq FROM {schema}.order_queue q LEFT JOIN {schema}.order_turn t ON t.key_id = q.key_id AND t.seq = q.seq
  WHERE t.seq IS NULL AND q.key_id & 1 = 1 AND q.key_id IN (SELECT key_id FROM {schema}.order_wakeup));

INSERT INTO {schema}.order_wakeup (key_id)
SELECT DISTINCT key_id FROM {schema}.order_queue WHERE key_id & 1 = 0
  AND seq IN (SELECT seq FROM {schema}.order_queue WHERE key_id & 1 = 1 AND key_id IN (SELECT key_id FROM {schema}.order_wakeup));

DELETE FROM {schema}.order_queue WHERE key_id & 1 = 0 AND seq IN (
  SELECT q.seq FROM {schema}.order_queue q JOIN {schema}.delivery_state s ON s.seq = q.seq
  WHERE s.disposition = 0 AND s.blocked_at IS NOT NULL
    AND q.key_id & 1 = 1 AND q.key_id IN (SELECT key_id FROM {schema}.order_wakeup));
