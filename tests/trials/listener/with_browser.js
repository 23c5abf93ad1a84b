// MQTT.js in Chromium, with a persistent session. Arguments: URL PROTOCOL QOS ID ORIGIN.
// Publishes each line of its input to `in/ID`, and prints topic and payload of what arrives on `+/ID`.
// ORIGIN serves the folder `dist` of MQTT.js. The browser ends with this process, because its pipe closes.

/* global mqtt, client, report, complain -- the page has these */

const { chromium } = require("playwright-core");
const readline = require("node:readline");

const [url, protocol, level, name, origin] = process.argv.slice(2);
const qos = Number(level);

// This function runs in the page.
function connect([url, protocol, qos, name]) {
  window.client = mqtt.connect(url, {
    clientId: name,
    clean: false,
    resubscribe: false,
    protocolVersion: protocol === "5" ? 5 : 4,
    properties: { sessionExpiryInterval: 3600 },
  });
  client.subscribe(`+/${name}`, { qos });
  client.on("message", (topic, payload) => report(`${topic} ${payload}`));
  client.on("error", (error) => complain(error.message));
}

async function main() {
  const args = ["--no-sandbox", "--ignore-certificate-errors"];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args, timeout: 240_000 });
  const page = await browser.newPage();
  page.setDefaultTimeout(240_000);
  await page.exposeFunction("report", console.log);
  await page.exposeFunction("complain", console.error);
  await page.goto(origin);
  await page.addScriptTag({ url: "mqtt.min.js" });
  await page.evaluate(connect, [url, protocol, qos, name]);
  for await (const line of readline.createInterface(process.stdin)) {
    await page.evaluate(([topic, line, qos]) => void client.publish(topic, line, { qos }), [`in/${name}`, line, qos]);
  }
  await browser.close();
}

main();
