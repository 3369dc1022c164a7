"""Progress, results and forecasts of sweeps."""
