import gc
import sys
from types import ModuleType

from redrive.runtime.isolation import locate_app

APPLICATION = object()


def test_application_is_found_while_another_thread_imports_modules(monkeypatch):
    modules, thresholds = {f"filler_{number}": None for number in range(5000)} | sys.modules, gc.get_threshold()

    def import_module(phase, details):  # a collection can switch threads
        modules[f"late_{len(modules)}"] = ModuleType("late")

    monkeypatch.setattr(sys, "modules", modules)
    gc.callbacks.append(import_module)
    gc.set_threshold(100)
    try:
        assert locate_app(APPLICATION) is not None
    finally:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(import_module)
