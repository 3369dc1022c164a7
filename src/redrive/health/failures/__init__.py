"""The model of current failures, which the overview, the CLI, the API and the metrics all read."""
