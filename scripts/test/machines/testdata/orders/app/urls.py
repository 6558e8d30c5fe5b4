import time

from django.http import HttpResponse
from django.urls import path

from orders.models import Order


def buy(request, number):
    Order.objects.create(id=number, note="paid")
    return HttpResponse()


def report(request):
    time.sleep(12)
    return HttpResponse()


urlpatterns = [
    path("orders/<int:number>", buy),
    path("reports/yearly", report),
    path("health", lambda request: HttpResponse()),
]
