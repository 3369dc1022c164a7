"""Leave jobs behind a rate limit, a schedule of events and an erasure that no worker has seen."""

from shop import app, charge

from redrive.domain.gates import Gate, GateKind

with app:
    app.limits.set(Gate(GateKind.TENANT, "initech"), rate="1/h", burst=1)
    for number in range(4):
        charge.using(key=f"limited-{number}", tenant="initech").enqueue(number)
    for _ in range(2):  # on PostgreSQL, a claim that meets the exhausted limit parks the jobs
        app.run(burst=True)
    app.tenant_schedules.set(
        "hourly", tenant="globex", every="1h", event_type="stock.count", destination="orders", version=4
    )
    charge.using(key="erased", tenant="umbrella").enqueue(1)
    print(app.erasures.start("umbrella", reason="ticket 3").state)
