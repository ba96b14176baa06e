try:
    from django.tasks import task
except ImportError:  # Django 5.2
    from django_tasks import task

from .models import Order


@task
def confirm(order_id):
    """If its host dies, a task runs again, so a customer may get two emails."""
    order = Order.objects.get(pk=order_id)
    order.customer.email_user(f"Order {order.pk}", f"Your {order.item} is on its way.")
    order.is_confirmed = True
    order.save(update_fields=["is_confirmed"])
