from quorate import Machine, command, query


class Shop(Machine):
    """Today's sales, which every host has in memory."""

    sales: dict[str, int]

    @command
    def sell(self, item: str) -> None:
        self.sales[item] = self.sales.get(item, 0) + 1

    @command
    def start_day(self) -> None:
        self.sales.clear()

    @query
    def sold(self) -> dict[str, int]:
        return self.sales
