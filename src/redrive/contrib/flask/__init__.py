"""The Flask extension. Requires the ``redrive[flask]`` extra."""

from redrive.contrib.flask.extension import FlaskRedrive

__all__ = ["FlaskRedrive"]
