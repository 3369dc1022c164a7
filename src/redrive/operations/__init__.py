"""The operator's queries and actions, with one folder per operation.

``entry`` offers ``recover``, ``resend``, ``correct``, ``pause``, ``resume``, ``cancel`` and ``show`` as methods of
``Redrive`` and ``Client``. The CLI calls the same functions, and adds previews and confirmations.
"""
