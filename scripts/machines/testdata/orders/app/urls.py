from django.http import HttpResponse
from django.urls import path

from orders.models import Order


def buy(request, number):
    Order.objects.create(id=number, note="paid")
    return HttpResponse()


urlpatterns = [path("orders/<int:number>", buy), path("health", lambda request: HttpResponse())]
