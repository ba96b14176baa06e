"""Each test gets an empty cache, queue, rate limit and machine."""

from django.contrib.auth.models import User
from django.core import mail
from django.core.management import call_command
from django.test import TestCase

from quorate.django import member

from . import schedules
from .views import ORDER_LIMIT, limiter


class ShopTests(TestCase):
    def setUp(self):
        self.customer = User.objects.create_user("ann", "ann@example.com")
        self.client.force_login(self.customer)

    def order(self):
        return self.client.post("/", {"item": "tea"}, follow=True)

    def test_task_confirms_an_order(self):
        self.assertContains(self.order(), "tea: pending")

        call_command("quorate_worker", "--burst")

        self.assertContains(self.client.get("/"), "tea: confirmed")
        self.assertEqual([message.to for message in mail.outbox], [["ann@example.com"]])

    def test_bestsellers_are_cached(self):
        for _ in range(2):
            self.order()
            self.assertEqual(self.client.get("/bestsellers").json(), {"tea": 1})

    def test_orders_are_limited(self):
        limiter.hit(ORDER_LIMIT, "orders", str(self.customer.pk), cost=99)

        self.assertEqual(self.order().status_code, 200)
        self.assertEqual(self.order().status_code, 429)

    def test_each_day_starts_without_sales(self):
        self.order()

        schedules.start_day(tick=None)

        self.assertEqual(member.calls.sold(), {})
