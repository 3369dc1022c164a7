from django.urls import include, path

urlpatterns = [
    path("ops/jobs/", include("redrive.contrib.django.urls")),
    path("orgs/<slug:org>/webhooks/", include("redrive.contrib.django.portal")),
]
