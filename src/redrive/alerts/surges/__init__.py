"""The search for surges. It stores nothing, and has one rule for each kind of subject."""
