-- The time zones of a swept database. These statements need no privileges.

-- name: zone_settings (postgres)
-- The zones of this connection, of the database, and of each role that can connect to it. Reset `timezone` first.
-- If the client or its role overrides the server's configuration, only a superuser could read that, so it is unknown.
WITH configured AS (
    SELECT setrole, setdatabase, substr(entry, length('timezone=') + 1) AS zone
    FROM pg_db_role_setting, unnest(setconfig) AS entry
    WHERE starts_with(lower(entry COLLATE "C"), 'timezone=')
        AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
        AND (setrole = 0 OR has_database_privilege(setrole, current_database(), 'CONNECT'))
)
(SELECT DISTINCT ON (setrole) zone FROM configured ORDER BY setrole, setdatabase DESC)
UNION SELECT current_setting('timezone')
UNION SELECT coalesce(nullif(current_setting('redrive.session_timezone', true), ''), 'UTC')
UNION SELECT :unknown FROM pg_settings
WHERE name = 'TimeZone' AND source IN ('client', 'user', 'database user')
    AND NOT EXISTS (SELECT FROM configured WHERE setrole = 0)

-- name: current_zone (postgres)
-- A zone counts as UTC if it has had no other offset for 30 years.
SELECT CASE WHEN bool_and(date_part('timezone', sample) = 0) THEN 'UTC' ELSE current_setting('timezone') END
FROM generate_series(now(), now() - interval '30 years', interval '-1 month') AS sample
