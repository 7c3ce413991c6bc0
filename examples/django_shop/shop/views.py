"""Places orders, and shows the result of a task."""

from django import forms
from django.db import transaction
from django.http import Http404, HttpRequest, JsonResponse
from django.urls import reverse
from django.views.decorators.http import require_POST

from shop.models import Order
from shop.tasks import make_invoice, send_confirmation

try:
    from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
except ImportError:  # Django 5.2
    from django_tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch

OrderForm = forms.modelform_factory(Order, fields=["email", "quantity"])


@require_POST
def place_order(request: HttpRequest) -> JsonResponse:
    """Stores an order and its two tasks in one transaction: all three exist, or none does."""
    form = OrderForm(request.POST)
    if not form.is_valid():
        return JsonResponse(form.errors, status=400)
    with transaction.atomic():
        order = form.save()
        send_confirmation.enqueue(order.pk)
        result = make_invoice.enqueue(order.pk)
    return JsonResponse({"invoice": reverse("invoice", args=[result.id])}, status=202)


def invoice(_request: HttpRequest, result_id: str) -> JsonResponse:
    """Returns the status of an invoice's task, and the invoice once it is ready."""
    try:
        result = make_invoice.get_result(result_id)
    except TaskResultDoesNotExist, TaskResultMismatch:
        raise Http404 from None
    ready = result.status == "SUCCESSFUL"
    return JsonResponse({"status": result.status, "invoice": result.return_value if ready else None})
