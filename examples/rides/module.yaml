# Ride sharing, over a Mosquitto on this machine or at BROKER (host or host:port). The objects declare the topics.
kind: fogfun.mqtt.v1/broker
spec:
  address: mqtt://${BROKER:-localhost}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: rides/mqtt
  clientId: rides-apps
