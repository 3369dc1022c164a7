"""``redrive ledger rehearse``: an acceptance test of retries and recovery that is safe to run on a live ledger."""
