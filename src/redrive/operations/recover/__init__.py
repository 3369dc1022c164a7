"""Recovery after an outage: an early retry of waiting deliveries, and a replay of dead letters."""
