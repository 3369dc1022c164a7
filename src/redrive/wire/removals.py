"""The REST parameter that lists the settings to remove, for an operation in which None removes a setting.

Generated clients send null for every field that is not set, so null cannot have this meaning. It keeps the setting.
"""

from collections.abc import Collection, Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from redrive.errors import InvalidInput
from redrive.wire.forms import JsonField


class Removals:
    """Converts between the arguments that are None and the list of their names."""

    def __init__(self, parameter: str, names: Collection[str]) -> None:
        self._parameter = parameter
        self._names = names
        choices: Any = Literal[*names]
        annotation = Annotated[list[choices], Field(max_length=len(names))]
        self.fields = {parameter: JsonField(annotation, "Names of the settings to remove.")}

    def read(self, sent: Mapping[str, Any]) -> dict[str, Any]:
        """Return a request's parameters, in which only the removed settings are None."""
        params = {name: value for name, value in sent.items() if value is not None or name not in self._names}
        for name in set(params.pop(self._parameter, ())):
            if name in params:
                message = f"{self._parameter} lists {name}, which this request also sets"
                raise InvalidInput(message, param=self._parameter, hint="either set it or remove it")
            params[name] = None
        return params

    def write(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """Reverse :meth:`read`."""
        removed = [name for name in self._names if name in params and params[name] is None]
        kept = {name: value for name, value in params.items() if name not in removed}
        return {**kept, self._parameter: removed} if removed else kept
