"""Stores each order in the database, and its uploaded receipt in a volume."""
from pathlib import Path

from django.http import HttpRequest, HttpResponse
from django.urls import path

from orders.models import Order


def order(request: HttpRequest, number: int) -> HttpResponse:
    if request.method == "POST":
        Path(f"/data/{number}").write_bytes(request.body)
        Order.objects.create(id=number, note=request.body.decode())
    return HttpResponse(Order.objects.get(id=number).note)


def receipt(request: HttpRequest, number: int) -> HttpResponse:
    return HttpResponse(Path(f"/data/{number}").read_bytes())


urlpatterns = [
    path("orders/<int:number>", order),
    path("receipts/<int:number>", receipt),
    path("", lambda request: HttpResponse()),
]
