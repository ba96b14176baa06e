"""A class whose methods use `self` in each way that the bytecode can show."""


class Methods:
    def reads(self, other):
        return self.total, print(other)

    def calls(self):
        return [self.reads(each) for each in "ab"]

    def passes_itself(self):
        print(self)

    def takes_anything(*arguments):
        pass

    @property
    def shown(self):
        return self.total
