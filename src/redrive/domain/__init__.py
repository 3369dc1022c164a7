"""Pure business rules. Uses only the standard library and does no I/O; time and randomness are passed in.

Start with ``delivery``, ``outcome``, ``policy`` and ``decide``, in that order.

For example, if a worker is killed between the POST and the commit, its lease expires and another worker's reaper
records the attempt as ``WORKER_LOST``. The outcome is ``unknown``, because the receiver may have processed the request.
``decide`` then applies the policy's ``on_unknown``: retry with the same delivery ID, call a confirm function first, or
dead-letter the delivery for review. A delivery whose retry budget is exhausted is always dead-lettered.
"""
