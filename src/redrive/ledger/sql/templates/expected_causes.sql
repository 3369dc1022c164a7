-- name: matching_mark
-- The mark that covers the dead letter l, or null. Attempts are read only if a mark has the handler and category.
(SELECT min(m.mark) FROM {schema}.expected_cause m LEFT JOIN {schema}.attempt t
   ON t.seq = l.seq AND t.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = l.seq)
 WHERE m.handler = l.handler AND m.category = l.category AND (m.tenant IS NULL OR m.tenant = l.tenant)
   AND coalesce(m.destination, l.destination) = l.destination
   AND coalesce(m.task, '') = coalesce(CASE WHEN l.cause = 'imported' THEN l.scope END, '')
   AND coalesce(m.status, -1) = coalesce(t.status, -1)
   AND (m.error IS NULL OR (m.error = coalesce(CASE WHEN t.status IS NULL THEN t.excerpt END, '-') AND m.location = coalesce(
     substr(t.location, 1, m.file_length) || ltrim(substr(t.location, m.file_length + 2), '0123456789'), '-'))))
