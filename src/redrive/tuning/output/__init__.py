"""The output of ``redrive policy tune``: tables, the policy change, an HTML report and a scenario to simulate."""
