-- The one query with which a worker learns which of its maintenance tasks have work.

-- name: maintenance_signals (postgres)
-- A boolean for each ledger.maintenance.signals.WorkSignal, in order. $1 now
WITH RECURSIVE handlers (handler) AS (
  SELECT (SELECT handler FROM {schema}.tenant_schedule ORDER BY handler LIMIT 1)
  UNION ALL
  SELECT (SELECT s.handler FROM {schema}.tenant_schedule s WHERE s.handler > h.handler ORDER BY s.handler LIMIT 1)
  FROM handlers h WHERE h.handler IS NOT NULL
)
SELECT (SELECT min(seq) FROM {schema}.batch_watch WHERE coalesce(armed_seq, -1) <> seq) IS NOT NULL,
       (SELECT min(wakeup) FROM {schema}.order_wakeup) IS NOT NULL
         OR (SELECT min(review_at) FROM {schema}.order_turn WHERE review_at IS NOT NULL) <= $1::bigint,
       CASE WHEN (SELECT max(seq) FROM {schema}.job_options) IS NOT NULL
              OR (SELECT min(tenant) FROM {schema}.destination) = '' THEN
         (SELECT min(available_at) FROM {schema}.delivery_state
          WHERE disposition = 0 AND hold = 0 AND attempt < max_attempts) <= $1::bigint END,
       EXISTS (SELECT 1 FROM {schema}.redrive WHERE state = 'releasing' OR released > delivered + failed)
         OR EXISTS (SELECT 1 FROM {schema}.redrive WHERE reserved_to > 0),
       EXISTS (SELECT 1 FROM handlers h
               WHERE (SELECT s.check_at FROM {schema}.tenant_schedule s
                      WHERE s.handler = h.handler AND s.check_at IS NOT NULL ORDER BY s.check_at LIMIT 1) <= $1::bigint),
       (SELECT min(due_at) FROM {schema}.tenant_erasure WHERE due_at IS NOT NULL) <= $1::bigint,
       (SELECT min(due_at) FROM {schema}.pending_erasure) <= $1::bigint
