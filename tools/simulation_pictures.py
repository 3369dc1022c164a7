"""Regenerate the charts in docs/operate/tuning.md from the report of ``redrive policy simulate outage``."""

import re
from pathlib import Path

from redrive.tuning.simulation.charts import render
from redrive.tuning.simulation.engine import simulate
from redrive.tuning.simulation.scenario import load

PICTURES = Path(__file__).parents[1] / "docs" / "pictures"
NAMES = ("trade-offs", "success", "backlog", "fleets", "capacity")

if __name__ == "__main__":
    scenario = load("outage")
    charts = re.findall(r"<svg.*?</svg>", render(scenario, simulate(scenario)), re.DOTALL)
    for name, svg in zip(NAMES, charts, strict=True):
        (PICTURES / f"simulate-{name}.svg").write_text(" ".join(svg.split()) + "\n", encoding="utf-8")
