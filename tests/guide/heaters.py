"""Simulates the machines of docs/guide/machines.md, each with a rule that real ones have.

    python3 tests/guide/heaters.py [BOILER_PORT ANNEX_PORT GATEWAY_PORT OVEN_PORT]

| machine | rules |
|---|---|
| boiler | It limits its set point to 85 °C. Its registers have a sign |
| annex | A second boiler, which starts at -5.2 °C |
| gateway | It accepts one connection. Meter 1 reads 100 W and meter 3 300 W, and meter 2 never answers |
| oven | It refuses a value with a time stamp, and limits its set point to 200 °C in its next cycle |

A heater starts at 21.5 °C, and reaches a new set point at once. SIGUSR1 breaks the oven's sensor. SIGUSR2
switches the boilers' local mode, in which they acknowledge writes and ignore them. The script prints each
write, each poll of the boiler, and each connection to the gateway.
"""

import asyncio
import contextlib
import math
import signal
import struct
import sys
from typing import Any, Optional

from asyncua import Server, ua
from pymodbus.server import StartAsyncTcpServer
from pymodbus.simulator import DataType, SimData, SimDevice

BOILER_TENTHS_MAX = 850
OVEN_CELSIUS_MAX = 200.0
SILENT_METER = 2
# A Modbus request for registers: transaction, protocol, length, device, function, first register and count.
READ_REQUEST = struct.Struct(">HHHBBHH")


def report(event: str) -> None:
    print(event, flush=True)


def switch(mode: asyncio.Event) -> None:
    if mode.is_set():
        mode.clear()
    else:
        mode.set()
    report("mode is switched")


async def serve_boiler(name: str, port: int, tenths: int, local_mode: asyncio.Event) -> None:
    async def on_request(
        _code: int, _start: int, at: int, _count: int, registers: list[int], values: Optional[list[int]]
    ) -> None:
        if values:
            report(f"{name} is written {values[0] / 10}")
        elif at == 0:
            report(f"{name} is polled")

        if local_mode.is_set():
            registers[1] = registers[0]
        if BOILER_TENTHS_MAX < registers[1] < 0x8000:
            registers[1] = BOILER_TENTHS_MAX
        registers[0] = registers[1]

    initial = SimData(0, values=[tenths & 0xFFFF] * 2, datatype=DataType.REGISTERS)
    device = SimDevice(id=1, simdata=initial, action=on_request)
    await StartAsyncTcpServer(device, address=("127.0.0.1", port))


async def serve_gateway(port: int) -> None:
    line = asyncio.Lock()

    async def on_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            if line.locked():
                report("gateway refuses a connection")
                return
            report("gateway accepts a connection")
            async with line:
                await answer_for_meters(reader, writer)

    server = await asyncio.start_server(on_connection, "127.0.0.1", port)
    await server.serve_forever()


async def answer_for_meters(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while True:
        transaction, _, _, device, code, _, _ = READ_REQUEST.unpack(
            await reader.readexactly(READ_REQUEST.size)
        )
        if device != SILENT_METER:
            writer.write(struct.pack(">HHHBBBH", transaction, 0, 5, device, code, 2, 100 * device))


async def serve_oven(port: int) -> None:
    server = Server()
    await server.init()
    server.set_endpoint(f"opc.tcp://127.0.0.1:{port}")
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    await server.register_namespace("urn:oven")

    temperature = await add_variable(server, "Temperature")
    set_point = await add_variable(server, "SetPoint")
    await set_point.set_writable()
    refuse_time_stamps(server, set_point.nodeid)

    broken = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, broken.set)

    async with server:
        while True:
            celsius = await set_point.read_value()
            if celsius > OVEN_CELSIUS_MAX:
                celsius = OVEN_CELSIUS_MAX
                limited = ua.Variant(celsius, ua.VariantType.Double)
                await server.write_attribute_value(set_point.nodeid, ua.DataValue(limited))
            await temperature.write_value(math.nan if broken.is_set() else celsius)
            await asyncio.sleep(0.2)


async def add_variable(server: Server, name: str) -> Any:
    node = ua.NodeId.from_string(f"ns=2;s={name}")
    objects = server.nodes.objects
    # asyncua 3 has a separate method for a variable whose id is given.
    add = getattr(objects, "add_variable_with_id", objects.add_variable)
    return await add(node, ua.QualifiedName(name, 2), ua.Variant(21.5, ua.VariantType.Double))


def refuse_time_stamps(server: Server, node: ua.NodeId) -> None:
    service = server.iserver.attribute_service
    write = service.write

    async def write_strictly(request: ua.WriteParameters, *more: Any, **named: Any) -> Any:
        for value in (it.Value for it in request.NodesToWrite if it.NodeId == node):
            if value.SourceTimestamp or value.ServerTimestamp:
                return [ua.StatusCode(ua.StatusCodes.BadWriteNotSupported)]
            report(f"oven is written {value.Value.Value}")
        return await write(request, *more, **named)

    service.write = write_strictly


async def main(boiler: int = 5020, annex: int = 5021, gateway: int = 5022, oven: int = 4840) -> None:
    local_mode = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, switch, local_mode)

    await asyncio.gather(
        serve_boiler("boiler", boiler, 215, local_mode),
        serve_boiler("annex", annex, -52, local_mode),
        serve_gateway(gateway),
        serve_oven(oven),
    )


if __name__ == "__main__":
    asyncio.run(main(*map(int, sys.argv[1:])))
