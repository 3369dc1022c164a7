"""The cost of the django.tasks backend."""
