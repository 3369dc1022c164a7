"""Put archived rows back."""
