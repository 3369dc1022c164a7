from django.contrib.auth.models import Group

from redrive.contrib.django import app


@app.task
def create_group(name: str) -> str:
    return Group.objects.create(name=name).name


@app.task(isolate=True)
def create_group_in_child(name: str) -> None:
    Group.objects.create(name=name)
