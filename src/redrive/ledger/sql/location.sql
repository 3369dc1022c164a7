-- The record of where a ledger lives. See tables/location.py.

-- name: location_set (postgres)
UPDATE {schema}.ledger SET location = DEFAULT, location_birth = DEFAULT

-- name: location_set (sqlite)
-- $1 the file's inode number $2 its creation time
UPDATE ledger SET location = ?1, location_birth = ?2

-- name: location_differs (postgres)
SELECT {schema}.is_copy()

-- name: location_differs (sqlite)
-- $1 the file's inode number $2 its creation time
SELECT NOT EXISTS (SELECT 1 FROM ledger WHERE location = ?1 AND coalesce(location_birth = ?2, 1))

-- name: location_files (sqlite)
-- The first row is the main database.
PRAGMA database_list
