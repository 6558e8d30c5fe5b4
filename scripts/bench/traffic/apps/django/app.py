"""The benchmark's application with a database. database.go describes what it does."""

import time

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="not-a-secret",
    DATABASES={
        "default": {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "NAME": "postgres", "USER": "postgres"},
    },
    # By default, Django renders a report of each error for its admins, even if there are none.
    LOGGING_CONFIG=None,
)


def query_database() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")


def serve_page(request: HttpRequest) -> HttpResponse:
    time.sleep(int(request.META["QUERY_STRING"]) / 1000)
    return HttpResponse("done")


def serve_orders(request: HttpRequest) -> HttpResponse:
    query_database()
    return serve_page(request)


def serve_health(request: HttpRequest) -> HttpResponse:
    query_database()
    return HttpResponse("done")


urlpatterns = [path("page", serve_page), path("orders", serve_orders), path("health", serve_health)]
app = get_wsgi_application()
