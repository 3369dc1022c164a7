-- Workers' reports of long-running attempts. See tables/stuck.py for the layout of their rows.

-- name: stuck_clear
-- Delete a worker's report, and expired reports. $1 worker $2 expired before
DELETE FROM {schema}.work_counter
WHERE counter = 'long_running' AND (detail = $1::text OR counted_at < $2::bigint)

-- name: stuck_reports
-- $1 reported since
SELECT handler, destination FROM {schema}.work_counter
WHERE counter = 'long_running' AND counted_at >= $1::bigint

-- name: stuck_leases
-- The current lease and the stack of each reported attempt's delivery. $1 JSON [[seq, stack digest], ...]
SELECT s.seq, s.fence, s.started_at, d.delivery_id, d.tenant,
       (SELECT k.frames FROM {schema}.error_stack k WHERE k.stack = (e.value ->> 1)::bigint)
FROM json_array_elements($1::text::json) AS e (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s WHERE s.seq = (e.value ->> 0)::bigint OFFSET 0) AS s
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) AS d

-- name: stuck_interrupted
-- The leases of these deliveries' attempts that ended with an error. $1 seqs $2 error
SELECT a.seq, a.fence, a.started_at FROM unnest($1::text::bigint[]) AS e (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.attempt a WHERE a.seq = e.value AND a.excerpt = $2::text OFFSET 0) AS a
