"""One page: sign up."""

from __future__ import annotations

from django.db import connection, transaction
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_POST

from shop.jobs import jobs
from shop.models import Customer


@csrf_exempt
@require_POST
def sign_up(request: HttpRequest) -> JsonResponse:
    """Create the customer and enqueue the welcome email in one transaction."""
    with transaction.atomic():
        customer = Customer.objects.create(email=request.POST["email"])
        jobs.enqueue("welcome", customer.pk, key=customer.pk, connection=connection)
    return JsonResponse({"id": customer.pk}, status=201)


urlpatterns = [path("customers", sign_up)]
