# The keys that 8ab88cc has beyond those of b7648e9. Those of `sites` are in sites.yaml.
# This file is not named module.yaml, because the harness of the tests in python/ would use it.
kind: fogfun.mqtt.v1/listener
spec:
  sessions:
    - {clientId: display, topics: ["to/display/#"], qos: 1}
---
kind: fogfun.mqtt.v1/broker
spec:
  name: hub
  address: mqtts://127.0.0.1:9
  alpn: x-amzn-mqtt-ca
  user: north
  oneSession: true
  report: true
  clientId: north
  keepAlive: 60 s
  sessionExpiry: 1 d
  receiveMaximum: 100
  packetBytesMax: 131072
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: a/in
  broker: hub
  topics:
    - {topic: "to/north/{id}", format: text, targets: [a/f]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: a/out, broker: hub, topic: from/north, format: text, rate: 90/s}
---
kind: fogfun.http.v1/egress
spec:
  id: a/orders
  url: "http://127.0.0.1:9/{area}?page={page}"
  headers: {Authorization: "Bearer {token}"}
  format: form
  requestsMax: 64
  answers: true
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: a/*
  program: [sh, -c, "true"]
