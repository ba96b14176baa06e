"""Three boards share a setpoint, and exactly one drives the pump. At any prompt: await put("setpoint", 21.5)"""

import asyncio

from machine import ADC, Pin

import micro.main

pump = Pin(15, Pin.OUT, value=0)
sensor = ADC(Pin(34 if hasattr(ADC, "read_uv") else 26))  # an LM35 (10 mV per degree), on an ESP32 or a Pico W


async def app(board):
    @board.while_leader
    async def regulate(lead):
        try:
            while True:
                degrees = sensor.read_uv() / 10_000 if hasattr(ADC, "read_uv") else sensor.read_u16() * 330 / 65535
                pump.value(degrees < float(board.local.get("setpoint") or 0))
                await asyncio.sleep(0.5)
        finally:
            pump.value(0)  # before another board takes over

    setpoint = None
    while True:
        setpoint = await board.wait_for_change("setpoint", setpoint)
        print("setpoint:", setpoint)


micro.main.run(app)
