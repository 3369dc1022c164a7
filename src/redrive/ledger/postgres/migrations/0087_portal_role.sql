-- Allow tokens with the portal role.

-- Existing rows passed a stricter check, so they need no scan.
ALTER TABLE {schema}.operator_token DROP CONSTRAINT operator_token_role_check,
  ADD CONSTRAINT operator_token_role_check
  CHECK (role IN ('portal', 'customer', 'viewer', 'operator', 'approver', 'admin')) NOT VALID;
