"""The JSON form of operations' requests and results, which the REST API and its client share.

Start with ``request``, which gives each argument of an operation a form. ``forms`` has the general forms, ``values``
the JSON type of each kind of value, and ``parser`` the validation. An argument with special needs has its form in a
module of its own, such as ``filters``.
"""
