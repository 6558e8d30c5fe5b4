from django.db import models


class Note(models.Model):
    title = models.CharField(max_length=200)
    attachment = models.FileField()
    lines = models.IntegerField(null=True, editable=False)  # counted by the worker
