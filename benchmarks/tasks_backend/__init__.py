"""The django.tasks backend, against app.task and other queues for Django."""
