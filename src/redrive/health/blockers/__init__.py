"""The one model of work that is not moving. Every interface renders its ranked list of blockers."""
