-- Jobs that expire unless they start in time. See ledger/lifecycle/expiry.py.

ALTER TABLE {schema}.job_options ADD COLUMN expiry_check_at bigint;
CREATE INDEX job_options_expiry ON {schema}.job_options (expiry_check_at) WHERE expiry_check_at IS NOT NULL;
ALTER TABLE {schema}.handler ADD COLUMN expires_us bigint;
ALTER TABLE {schema}.handler ADD COLUMN expires_since bigint;

CREATE TABLE {schema}.handler_expiry (
  handler  text   NOT NULL PRIMARY KEY,
  total    bigint NOT NULL,
  streak   bigint NOT NULL,  -- jobs that expired since the handler's last attempt
  first_at bigint NOT NULL,
  last_at  bigint NOT NULL,
  gap_us   bigint NOT NULL   -- the streak's longest time without an expiry
);
