from celery import Celery
from django.apps import apps

app = Celery("notes", broker="redis://redis")


@app.task
def count_lines(note_id: int) -> None:
    note = apps.get_model("notes", "Note").objects.get(id=note_id)
    note.lines = note.attachment.read().count(b"\n")
    note.save()
