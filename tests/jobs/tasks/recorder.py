"""A task that records the arguments that it receives."""


def recorder(app, annotation):
    """Register a task with one parameter, and return it with the list of values that it receives."""
    received = []

    def record(value):
        received.append(value)

    record.__annotations__ = {"value": annotation}
    return app.task(name=f"record-{len(app.handlers)}")(record), received
