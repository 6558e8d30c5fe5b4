from django.contrib import admin
from django.db import transaction
from django.forms import ModelForm
from django.http import HttpRequest

from .models import Note
from .tasks import count_lines


@admin.register(Note)
class NoteAdmin(admin.ModelAdmin):
    def save_model(self, request: HttpRequest, obj: Note, form: ModelForm, change: bool) -> None:
        super().save_model(request, obj, form, change)
        transaction.on_commit(lambda: count_lines.delay(obj.id))
