"""The kinds of plan: replays of dead letters, resends of events and copies of imported messages."""
