"""The output of ``redrive tune``: tables, the policy change, an HTML report and a scenario to simulate."""
