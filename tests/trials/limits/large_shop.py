"""A shop with the shapes of StateFun's larger applications, served by the unmodified SDK at a port.

A dashboard grows to a state of 5 MiB, an article tells 20,000 customers of its price, and an order passes
twelve functions. Each of the fifteen functions has an endpoint of its own.
"""

import http.server
import sys
import threading

from statefun import (
    IntType,
    RequestReplyHandler,
    StatefulFunctions,
    ValueSpec,
    message_builder,
    simple_type,
)

CUSTOMERS = 20_000
STEPS = [f"shop/step-{number}" for number in range(12)]
FUNCTIONS = ["shop/dashboard", "shop/article", "shop/customer", *STEPS]
ORDER_BYTES = 512 * 1024
OPEN_ORDERS_MAX = 10
BYTES = simple_type("shop/bytes", bytes, bytes)
COUNT = ValueSpec("count", IntType)

functions = StatefulFunctions()


def open_orders(count):
    numbers = range(max(0, count - OPEN_ORDERS_MAX), count)
    return b"".join(number.to_bytes(4, "big") * (ORDER_BYTES // 4) for number in numbers)


def count(context):
    context.storage.count = (context.storage.count or 0) + 1
    return context.storage.count


@functions.bind("shop/dashboard", specs=[COUNT, ValueSpec("orders", BYTES)])
def dashboard(context, _):
    """Checks the state that it gets, adds an order, and sends the first step all open orders."""
    assert (context.storage.orders or b"") == open_orders(context.storage.count or 0), "the state has changed"
    orders = context.storage.orders = open_orders(count(context))
    context.send(message_builder(STEPS[0], context.address.id, value=orders, value_type=BYTES))


def step(context, message):
    number = count(context)
    position = STEPS.index(context.address.typename)
    if position == 0:
        assert message.raw_value() == open_orders(number), "the message has changed, or is out of order"
    for following in STEPS[position + 1 :][:1]:
        context.send(message_builder(following, context.address.id, int_value=number))


for name in STEPS:
    functions.register(name, step, [COUNT])


@functions.bind("shop/article")
def article(context, _):
    for number in range(CUSTOMERS):
        context.send(
            message_builder("shop/customer", f"customer-{number}", str_value="the price has changed")
        )


@functions.bind("shop/customer", specs=[COUNT])
def customer(context, _):
    count(context)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    sdk = RequestReplyHandler(functions)
    # Hundreds of threads that compete for Python's interpreter get almost nothing done.
    turn = threading.Lock()

    def do_POST(self):
        request = self.rfile.read(int(self.headers["content-length"]))
        with self.turn:
            body = self.sdk.handle_sync(request)
        self.send_response(200)
        self.send_header("content-type", "application/octet-stream")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024

    def handle_error(self, *request):
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(*request)


if __name__ == "__main__":
    Server(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
