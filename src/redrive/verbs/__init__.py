"""``recover``, ``resend``, ``correct``, ``pause``, ``resume``, ``cancel`` and ``show``, for Python and the CLI.

These modules turn the names, IDs and filters that a user enters into calls of the management APIs. ``entry`` offers
them as methods of ``Redrive`` and ``Client``. The CLI calls the same functions, and adds previews and confirmations.
"""
