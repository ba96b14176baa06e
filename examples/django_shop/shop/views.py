from django.contrib.auth.decorators import login_required
from django.forms import modelform_factory
from django.http import HttpResponse, JsonResponse
from django.shortcuts import redirect, render
from django.views.decorators.cache import cache_page
from limits import parse
from limits.strategies import MovingWindowRateLimiter

from quorate import NoEffect, TookEffect
from quorate.django import member
from quorate.limits import Storage

from .models import Order
from .tasks import confirm

ORDER_LIMIT = parse("100/hour")  # for each customer, across all hosts

OrderForm = modelform_factory(Order, fields=["item"])
limiter = MovingWindowRateLimiter(Storage(client=member))


@login_required
def orders(request):
    form = OrderForm(request.POST or None, instance=Order(customer=request.user))
    if not form.is_valid():
        latest = request.user.order_set.order_by("-pk")[:10]
        return render(request, "shop/orders.html", {"customer": request.user, "form": form, "orders": latest})
    if not limiter.hit(ORDER_LIMIT, "orders", str(request.user.pk)):
        return HttpResponse("Too many orders. Please try again later.", status=429)
    order = form.save()
    try:
        confirm.enqueue(order.pk)
        member.calls.sell(order.item)
    except NoEffect as error:  # the order is saved, so the customer must not try again
        raise TookEffect(f"order {order.pk} is saved, but incomplete: {error}") from error
    return redirect(f"/#order-{order.pk}")


@cache_page(60)
def bestsellers(request):
    return JsonResponse(member.calls.sold())
