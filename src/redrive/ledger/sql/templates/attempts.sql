-- Conditions on the attempt row "a". A named statement includes one by writing its name in braces.

-- name: is_unstarted
(a.flags & 64 <> 0 AND a.category IN ('dns', 'connect', 'tls', 'proxy', 'timeout_unsent', 'credential_refused', 'unknown_handler'))
