from django.contrib import admin
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt

from .models import Note


def list_notes(request: HttpRequest) -> HttpResponse:
    return JsonResponse({"notes": list(Note.objects.values())})


@csrf_exempt
def delete_note(request: HttpRequest, note_id: int) -> HttpResponse:
    """HTTP forbids a body in a 204, but many applications send one."""
    Note.objects.filter(id=note_id).delete()
    return JsonResponse({"message": "deleted"}, status=204)


def show_client(request: HttpRequest) -> HttpResponse:
    prefixes = ("HTTP_", "REMOTE_ADDR", "SERVER_PROTOCOL", "QUERY_STRING")
    seen = {name: value for name, value in request.META.items() if name.startswith(prefixes)}
    seen["request.build_absolute_uri"] = request.build_absolute_uri("/")
    return HttpResponse("".join(f"{name}: {value}\n" for name, value in seen.items()), content_type="text/plain")


urlpatterns = [
    path("admin/", admin.site.urls),
    path("api/notes", list_notes),
    path("api/notes/<int:note_id>", delete_note),
    path("api/client", show_client),
]
