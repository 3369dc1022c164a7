from django.urls import include, path

urlpatterns = [path("ops/jobs/", include("redrive.contrib.django.urls"))]
