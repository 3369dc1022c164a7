"""The console's URLs: ``path("redrive/", include("redrive.contrib.django.urls"))``."""

from django.urls import path

from redrive.contrib.django.views import console, health

app_name = "redrive"
urlpatterns = [
    path("", console, name="console"),
    path("healthz", health, name="health"),
    path("<path:path>", console, name="console"),
]
