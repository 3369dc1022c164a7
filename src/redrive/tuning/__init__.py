"""Tools that improve retry policies: estimates from history, simulation, and the detection of retry loops."""
