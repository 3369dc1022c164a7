-- The encrypted secrets of destinations. The rows with an empty destination ID hold the hash key of sensitive payloads.

-- name: stored_secret_list
-- $1 destination
SELECT number, ciphertext FROM {schema}.stored_secret WHERE destination_id = $1::text ORDER BY number

-- name: stored_secret_insert
-- $1 destination $2 number $3 ciphertext
INSERT INTO {schema}.stored_secret (destination_id, number, ciphertext) VALUES ($1::text, $2::integer, $3::text)

-- name: hash_key_insert
-- Workers that start together store the same key. $1 the empty destination ID $2 number $3 ciphertext
INSERT INTO {schema}.stored_secret (destination_id, number, ciphertext) VALUES ($1::text, $2::integer, $3::text)
ON CONFLICT DO NOTHING

-- name: stored_secret_delete
-- $1 destination $2 number
DELETE FROM {schema}.stored_secret WHERE destination_id = $1::text AND number = $2::integer

-- name: stored_secret_clear
-- $1 destination
DELETE FROM {schema}.stored_secret WHERE destination_id = $1::text

-- name: stored_secret_keys
-- The number of secrets by the ID of the key that encrypted them. $1 length of a key ID
SELECT key_id, count(*) FROM (SELECT substr(ciphertext, 1, $1::integer) AS key_id FROM {schema}.stored_secret
                              WHERE destination_id <> '') AS s
GROUP BY key_id

-- name: stored_secret_outdated
-- A page of the secrets that another key encrypted. $1 key ID $2 after destination $3 after number $4 limit
SELECT s.destination_id, s.number, s.ciphertext,
       (SELECT d.tenant FROM {schema}.destination d WHERE d.destination_id = s.destination_id)
FROM {schema}.stored_secret s
WHERE (s.destination_id, s.number) > ($2::text, $3::integer) AND substr(s.ciphertext, 1, length($1::text)) <> $1::text
  AND s.destination_id <> ''
ORDER BY s.destination_id, s.number LIMIT $4::bigint

-- name: stored_secret_replace
-- Replace a ciphertext unless it has changed since it was read. $1 destination $2 number $3 old $4 new
UPDATE {schema}.stored_secret SET ciphertext = $4::text
WHERE destination_id = $1::text AND number = $2::integer AND ciphertext = $3::text
