# examples/greeter, whose guests knock over MQTT and over HTTP.
kind: io.statefun.endpoints.v2/http
spec:
  functions: greeter/*
  program: python3 functions.py
---
kind: fogfun.mqtt.v1/listener
spec:
  address: 0.0.0.0
  usersFile: users
  tls: { certificateFile: server.pem, keyFile: server.key }
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: greeter/door
  address: listener
  topics:
    - { topic: "door/{guest}", qos: 2, format: text, targets: [greeter/guest] }
---
kind: fogfun.http.v1/ingress
spec: { id: greeter/bell, address: 0.0.0.0, port: 8090, targets: [greeter/guest] }
---
kind: fogfun.mqtt.v1/egress
spec: { id: greeter/greetings, address: listener }
