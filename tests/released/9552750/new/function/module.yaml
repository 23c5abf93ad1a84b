# The program that contains the functions. FogFun starts it.
kind: io.statefun.endpoints.v2/http
spec:
  functions: example/*
  program: python3 functions.py
---
# Records in. {room} matches any name, and each room gets its own state.
kind: fogfun.mqtt.v1/ingress
spec:
  id: example/readings
  address: mqtt://${BROKER:-localhost}
  topics:
    - topic: example/{room}/temperature
      format: number
      targets: [example/room]
---
# Results out. {caller.id} is the room that sent the result.
kind: fogfun.mqtt.v1/egress
spec:
  id: example/reports
  address: mqtt://${BROKER:-localhost}
  topic: example/{caller.id}/report
  format: text
