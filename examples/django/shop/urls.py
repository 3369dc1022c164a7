"""The sign-up page, and the console for users created with `manage.py createsuperuser`."""

from django.contrib import admin
from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.urls import include, path
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_POST

from shop.models import Customer
from shop.tasks import welcome


@csrf_exempt
@require_POST
def sign_up(request: HttpRequest) -> JsonResponse:
    """Create the customer and enqueue the welcome email in one transaction."""
    with transaction.atomic():
        customer = Customer.objects.create(email=request.POST["email"])
        welcome.enqueue(customer.pk)
    return JsonResponse({"id": customer.pk}, status=201)


urlpatterns = [
    path("customers", sign_up),
    path("admin/", admin.site.urls),
    path("redrive/", include("redrive.contrib.django.urls")),
]
