-- After a clock repair, clamp the times of periodic duties and of their records. ?1 now

-- name: maintenance_set_back (sqlite)
UPDATE maintenance SET ran_at = ?1 WHERE ran_at > ?1

-- name: policy_times_set_back (sqlite)
UPDATE sweep_policy_time SET at = ?1 WHERE at > ?1

-- name: sweep_outcomes_set_back (sqlite)
UPDATE sweep_outcome SET reviewed_at = ?1 WHERE reviewed_at > ?1

-- name: sweep_databases_set_back (sqlite)
UPDATE sweep_database SET stored_at = ?1 WHERE stored_at > ?1

-- name: reuse_checks_set_back (sqlite)
UPDATE reuse_check SET at = ?1 WHERE at > ?1

-- name: queue_stops_set_back (sqlite)
UPDATE queue_stop SET seen_at = ?1 WHERE seen_at > ?1

-- name: job_deaths_set_back (sqlite)
UPDATE dead_job_feed SET subscribed_at = min(subscribed_at, ?1), announced_until = min(announced_until, ?1)

-- name: expiries_set_back (sqlite)
UPDATE handler_expiry SET first_at = min(first_at, ?1), last_at = min(last_at, ?1)

-- name: services_set_back (sqlite)
UPDATE services_in_use SET seen_at = ?1 WHERE seen_at > ?1
