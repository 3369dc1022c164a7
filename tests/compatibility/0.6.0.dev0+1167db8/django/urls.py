from django.urls import include, path

urlpatterns = [path("redrive/", include("redrive.contrib.django.urls"))]
