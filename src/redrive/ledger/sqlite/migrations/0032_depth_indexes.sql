-- Count queue depth without reading the events held for customers' disabled endpoints.

-- The webhooks of delivery_state_aside, except those held for a disabled destination. The number is the webhook route,
-- so jobs never write this index. "+ 0" keeps the planner from considering it for other statements.
CREATE INDEX delivery_state_webhook_aside ON delivery_state (share)
  WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1;

-- Disabled destinations, except removed ones and customers' endpoints, which have a stored secret.
CREATE INDEX destination_staff_disabled ON destination (tenant)
  WHERE enabled = 0 AND instr(name, '~') = 0 AND instr(settings, '"stored:secret-') = 0;

-- Destinations that are disabled, or whose signing secrets all have an expiry.
CREATE INDEX destination_unusable ON destination (tenant)
  WHERE enabled = 0 OR (settings NOT LIKE '%"until":null%' AND settings LIKE '%"until":%');
