"""The operation ``resend``. Its plans run as replays, so :mod:`redrive.operations.replays` has their logic."""
