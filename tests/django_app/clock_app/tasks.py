from django.tasks import task

hooks = []


@task
def remind():
    for hook in hooks:
        hook()
    return "reminded"
