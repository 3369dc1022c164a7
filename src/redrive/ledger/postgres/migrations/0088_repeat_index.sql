-- Lets a claim find the routes with ready retries or replays without examining the others: see repeat_lines. First
-- attempts have no entry, and "+ 0" keeps other queries from using the index.

CREATE INDEX delivery_state_repeats ON {schema}.delivery_state (route, lane, available_at, seq)
  WHERE lane + 0 > 0 AND disposition + 0 = 0 AND hold + 0 = 0 AND stage + 0 = 0;
