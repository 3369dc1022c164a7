"""Django app for the inbox table. Add ``redrive.receiver.django`` to ``INSTALLED_APPS`` and run ``migrate``."""
