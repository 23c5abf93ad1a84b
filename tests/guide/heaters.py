"""Simulates the boiler and the oven of docs/guide/machines.md, with the servers of pymodbus and asyncua.

    python3 tests/guide/heaters.py [MODBUS_PORT OPC_UA_PORT]

Each heater starts at 21.5 °C, and reaches a new set point at once. SIGUSR1 breaks the oven's sensor.
"""

import asyncio
import math
import signal
import sys

from asyncua import Server, ua
from pymodbus.server import StartAsyncTcpServer
from pymodbus.simulator import DataType, SimData, SimDevice


async def serve_boiler(port: int) -> None:
    async def heat(_code: int, _start: int, _at: int, _count: int, registers: list[int], _: object) -> None:
        registers[0] = registers[1]

    initial = SimData(0, values=[215, 215], datatype=DataType.REGISTERS)
    await StartAsyncTcpServer(SimDevice(id=1, simdata=initial, action=heat), address=("127.0.0.1", port))


async def serve_oven(port: int) -> None:
    server = Server()
    await server.init()
    server.set_endpoint(f"opc.tcp://127.0.0.1:{port}")
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    await server.register_namespace("urn:oven")

    temperature = await server.nodes.objects.add_variable("ns=2;s=Temperature", "2:Temperature", 21.5)
    set_point = await server.nodes.objects.add_variable("ns=2;s=SetPoint", "2:SetPoint", 21.5)
    await set_point.set_writable()

    broken = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, broken.set)

    async with server:
        while True:
            await temperature.write_value(math.nan if broken.is_set() else await set_point.read_value())
            await asyncio.sleep(0.5)


async def main(modbus_port: int = 5020, opc_ua_port: int = 4840) -> None:
    await asyncio.gather(serve_boiler(modbus_port), serve_oven(opc_ua_port))


if __name__ == "__main__":
    asyncio.run(main(*map(int, sys.argv[1:])))
