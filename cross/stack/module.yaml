# examples/greeter on several boards. Its functions are the service `functions`; its broker is at BROKER.
kind: io.statefun.endpoints.v2/http
spec:
  functions: greeter/*
  urlPathTemplate: http://functions:8000/statefun
  # The name may resolve to a dead board for some seconds; short timeouts make the node try another. With this
  # `connect`, the node also gives up an open connection to such a board within 3 s.
  transport: { type: io.statefun.transports.v1/async, connect: 1s, call: 10s }
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: greeter/door
  address: mqtt://${BROKER}
  clientId: greeter-door
  user: fogfun
  passwordFile: /run/secrets/mqtt-password
  topics:
    - topic: door/{guest}
      qos: 2
      format: text
      targets: [greeter/guest]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: greeter/greetings
  address: mqtt://${BROKER}
  clientId: greeter-greetings
  user: fogfun
  passwordFile: /run/secrets/mqtt-password
---
# The active board publishes the metrics.
kind: fogfun.metrics.v1/mqtt
spec:
  address: mqtt://${BROKER}
  node: home
  user: fogfun
  passwordFile: /run/secrets/mqtt-password
