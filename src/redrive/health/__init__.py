"""Read-only diagnostics: destination health, capacity, metrics and the reasons that deliveries are waiting."""
