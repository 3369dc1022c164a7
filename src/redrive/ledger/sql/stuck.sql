-- Workers' reports of long-running attempts. See tables/stuck.py for the layout of their rows.

-- name: stuck_clear
-- Delete a worker's report, and expired reports. $1 worker $2 expired before
DELETE FROM {schema}.work_counter
WHERE counter = 'long_running' AND (detail = $1::text OR counted_at < $2::bigint)

-- name: stuck_reports
-- $1 reported since
SELECT handler, destination FROM {schema}.work_counter
WHERE counter = 'long_running' AND counted_at >= $1::bigint

-- name: stuck_leases (postgres)
-- The current lease and the stack of each reported attempt's delivery. $1 JSON [[seq, stack digest], ...]
SELECT s.seq, s.fence, s.started_at, d.delivery_id, d.tenant,
       (SELECT k.frames FROM {schema}.error_stack k WHERE k.stack = (e.row ->> 1)::bigint)
FROM json_array_elements($1::text::json) AS e (row)
CROSS JOIN LATERAL (SELECT seq, fence, started_at FROM {schema}.delivery_state WHERE seq = (e.row ->> 0)::bigint OFFSET 0) AS s
CROSS JOIN LATERAL (SELECT delivery_id, tenant FROM {schema}.delivery WHERE seq = s.seq OFFSET 0) AS d

-- name: stuck_leases (sqlite)
SELECT s.seq, s.fence, s.started_at, d.delivery_id, d.tenant, (SELECT k.frames FROM error_stack k WHERE k.stack = e.value ->> 1)
FROM json_each(?1) e CROSS JOIN delivery_state s ON s.seq = e.value ->> 0 CROSS JOIN delivery d ON d.seq = s.seq

-- name: stuck_interrupted (postgres)
-- The leases of these deliveries' attempts that ended with an error. $1 seqs $2 error
SELECT a.seq, a.fence, a.started_at FROM unnest($1::text::bigint[]) AS e (seq)
CROSS JOIN LATERAL (SELECT seq, fence, started_at FROM {schema}.attempt WHERE seq = e.seq AND excerpt = $2::text OFFSET 0) AS a

-- name: stuck_interrupted (sqlite)
SELECT a.seq, a.fence, a.started_at FROM json_each(?1) e CROSS JOIN attempt a ON a.seq = e.value WHERE a.excerpt = ?2
