"""The replicated state of `shop_flask.py`."""

from quorate import Machine, command, query


class Shop(Machine):
    sales: dict[str, int]

    @command
    def buy(self, item: str) -> int:
        self.sales[item] = self.sales.get(item, 0) + 1
        return self.sales[item]

    @query
    def sold(self, item: str) -> int:
        return self.sales.get(item, 0)
