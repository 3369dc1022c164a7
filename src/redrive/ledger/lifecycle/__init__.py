"""State transitions of a delivery."""
