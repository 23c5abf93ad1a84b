# The Fridge, over a Mosquitto on this machine or at BROKER (host or host:port).
kind: fogfun.mqtt.v1/ingress
spec:
  id: example/fridges
  address: mqtt://${BROKER:-localhost}
  topics:
    - topic: fridge/{id}/temperature
      qos: 2
      format: number
      targets: [example/fridge]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: example/statistics
  address: mqtt://${BROKER:-localhost}
  topic: fridge/{caller.id}/statistics
  qos: 2
  format: json
---
kind: fogfun.mqtt.v1/egress
spec:
  id: example/alarms
  address: mqtt://${BROKER:-localhost}
  topic: fridge/{caller.id}/alarm
  qos: 2
  format: text
