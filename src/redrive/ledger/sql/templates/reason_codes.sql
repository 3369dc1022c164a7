-- The expressions that read a row's ReasonCode. A named statement includes one by writing its name in braces.
--
-- Releases up to 0.9.0 stored no code, so their rows are recognized by the text that they wrote. Never reword the texts in
-- this file.

-- name: transition_code
coalesce(reason_code, CASE
  WHEN kind IN ('cancelled', 'cancel_requested') THEN CASE
    WHEN reason = 'unsubscribed' THEN 'unsubscribed'
    WHEN reason LIKE 'rdr_% is %: %' THEN 'replay_stopped'
    WHEN reason LIKE 'replaced by dlv%' THEN 'replaced:' || substr(reason, length('replaced by ') + 1) END
  WHEN kind = 'rescheduled' THEN CASE reason
    WHEN 'debounce' THEN 'debounced'
    WHEN 'its tenant''s jobs of this type keep failing, and are slowed until one succeeds' THEN 'slowed'
    WHEN 'its event type kept failing, and delayed the destination''s other events' THEN 'type_failing'
    WHEN 'its service is available again' THEN 'service_returned'
    WHEN 'recovered through the endpoints API' THEN 'recovered' END
  WHEN kind = 'imported' AND reason LIKE '%; it belongs to a chord, whose callback does not run after a replay%'
    THEN 'chord_member' END, 'other')

-- name: destination_code
-- Those releases changed disabled_why without the code, so the code counts only with the text that it was stored for.
CASE
  WHEN disabled_why = coded_why THEN disabled_code
  WHEN disabled_why = 'disabled through the endpoints API' THEN 'customer'
  WHEN disabled_why = '410 Gone' AND probe_at IS NOT NULL THEN 'gone'
  ELSE 'other' END

-- name: audit_code
coalesce(reason_code, CASE WHEN actor = 'redrive' AND reason = '410 Gone' THEN 'gone' END, 'other')
