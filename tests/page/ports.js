// Finds ports for the real nodes and brokers of the page's tests.
"use strict";

const net = require("net");

async function freePort() {
    const server = net.createServer().listen(0, "127.0.0.1");
    await new Promise((resolve) => server.once("listening", resolve));
    const { port } = server.address();
    await new Promise((resolve) => server.close(resolve));
    return port;
}

module.exports = { freePort };
