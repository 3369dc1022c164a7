"""Message brokers as destinations, as sources of jobs, and as sources of dead letters."""
