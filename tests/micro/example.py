"""The example program for boards, and a `machine` module for it."""

from tests.support.daemons import CHECKOUT

EXAMPLE = CHECKOUT / "examples" / "boards" / "main.py"
MACHINE = """
import os

class Pin:
    OUT = 1

    def __init__(self, number, mode=0, value=0):
        self.number = number
        self.state = value

    def value(self, state):
        if state != self.state:
            self.state = state
            with open("../pump", "a") as file:
                file.write(os.getcwd()[-1] + ("+" if state else "-") + "\\n")

class ADC:
    def __init__(self, pin):
        pass

    def read_u16(self):
        return 3972  # 20 degrees
"""
ESP32 = """
class ADC:
    def __init__(self, pin):
        if not 32 <= pin.number <= 39:
            raise OSError("Wi-Fi occupies ADC2")

    def read_u16(self):
        return 11915  # of 1.1 V

    def read_uv(self):
        return 200_000
"""
