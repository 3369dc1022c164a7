"""Print the jobs that followed a deletion, the archived rows and the rows that remain."""

import json
from pathlib import Path

from shop import app, database

with app, database.connect() as db:
    results = {
        "after_delete": sorted(line for line in Path("trace").read_text().splitlines() if line.startswith("remove")),
        "export": [line["row"]["path"] for line in app.sweeps.export("notes:2026-01-01T00:00Z")],
        "preview_restore": app.sweeps.preview_restore("notes:2026-01-01T00:00Z").as_dict(),
        "notes": list(db.exec_driver_sql("SELECT id FROM note").scalars()),
    }
print(json.dumps(results))
