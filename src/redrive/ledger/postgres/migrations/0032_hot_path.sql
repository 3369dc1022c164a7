-- The progress of one claim, which the functions in claim*.sql pass to each other.
CREATE TYPE {schema}.claim AS (
  worker     int,
  lease_us   bigint,
  now_us     bigint,
  gated      boolean,   -- limits or exclusions may apply
  room       int,       -- how many more deliveries to select
  selected   tid[],     -- locked rows that are not leased yet
  leased     bigint[],  -- seqs leased early, so that a second pass does not select them again
  hops       int,       -- how many more flows to examine
  cut        boolean,   -- the search stopped before visiting every flow
  closed     boolean,   -- some work is blocked
  open_at    bigint,    -- when the first blocked work may become available
  waited_us  bigint,    -- time spent waiting for the locks of limits

  -- Round-robin positions for the worker's next claim.
  tenant_cursors jsonb,     -- [[route, lane, share, unused quota], ...]
  flow_cursors   bigint[],  -- route # lane, share, flow, ...
  low_flows      bigint[],
  low_ats        bigint[],

  -- Flows that filled their quota and may have more due deliveries, as parallel arrays.
  busy_routes bigint[],
  busy_lanes  int[],
  busy_shares bigint[],
  busy_flows  bigint[],
  busy_limits text[],
  busy_done   boolean[],    -- the flow will be searched again, so it gets no spare capacity

  -- The limits that the claim has locked, as parallel arrays.
  gates      bigint[],
  gate_rooms int[],     -- how many more leases each allows
  gate_used  int[],

  exhausted      bigint[],  -- limits that throttled a delivery
  limited_seqs   bigint[],  -- selected deliveries that count against limits
  limited_limits text[]     -- the limits of each, separated by commas
);

-- The attributes that the deliveries of a batch often share. See accept.
CREATE TYPE {schema}.delivery_kind AS (
  handler text, tenant text, scope text, destination text, content_type text, envelope_version int,
  route bigint, flow bigint, share bigint, priority int, hold int, policy_version bigint, max_attempts int,
  max_age bigint, due bigint, delay bigint, deadline bigint, parent text, if_pending text
);

-- Leasing and completing a delivery each add an entry to the primary key. Leave room for both, which avoids page splits
-- and repeated attempts to delete entries that are not dead yet.
ALTER INDEX {schema}.delivery_state_pkey SET (fillfactor = 30);
