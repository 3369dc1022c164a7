-- Reading many webhook destinations with one statement.

-- name: destination_records
-- The columns of destination_find, then the space-separated filters, the number of reported duplicates, whether it is
-- an endpoint, and its space-separated stored secrets as NUMBER:CIPHERTEXT.
-- $1 JSON array of destination IDs
SELECT d.destination_id, d.tenant, d.name, d.scope, d.url, d.enabled, d.settings, d.disabled_at, d.disabled_why,
       d.created_at, d.updated_at, d.probe_at, d.probe_seq, d.announced_at, {destination_code},
       (SELECT string_agg(s.filter, ' ') FROM {schema}.subscription s WHERE s.destination_id = d.destination_id),
       (SELECT sum(r.count)::bigint FROM {schema}.receiver_duplicate r WHERE r.destination = d.destination_id),
       (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination_id),
       (SELECT string_agg(x.number || ':' || x.ciphertext, ' ') FROM {schema}.stored_secret x
        WHERE x.destination_id = d.destination_id)
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.destination d WHERE d.destination_id = j.value OFFSET 0) AS d

-- name: destination_credentials
-- The destinations that have a credential scope, and that scope.
SELECT destination_id, credential FROM {schema}.destination WHERE credential IS NOT NULL

-- name: destination_counts
-- The number of destinations and of disabled ones, without removed destinations. $1 LIKE pattern of a removed name
SELECT count(*), count(CASE WHEN enabled = 0 THEN 1 END) FROM {schema}.destination WHERE name NOT LIKE $1::text

-- name: destination_list_disabled
-- The disabled destinations, which include the removed ones, as rows of destination_find.
SELECT {destination_columns}
FROM {schema}.destination
WHERE enabled = 0
ORDER BY tenant COLLATE "C", name COLLATE "C"
