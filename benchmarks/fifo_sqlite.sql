-- What the release before fair claims selected: due deliveries of one route and priority, first in, first out. For the
-- benchmark alone. ?1 route ?2 priority ?3 now ?4 limit
SELECT seq FROM delivery_state INDEXED BY delivery_state_ready
WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority = ?2 AND available_at <= ?3 AND deadline_at > ?3
ORDER BY available_at, seq
LIMIT ?4
